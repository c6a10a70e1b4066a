//! Collects what an import leaves out or changes, for the operator.

use std::collections::{BTreeMap, BTreeSet};

use hypercache_data::rdb::Loss;

/// The findings of one pass over Redis data files.
#[derive(Debug, Default)]
pub struct Report {
    /// Data that is missing from the result, each item with the reason.
    pub left_out: Vec<String>,
    /// For each other kind of loss: its first subject, and whether it has others.
    losses: BTreeMap<Loss, (String, bool)>,
    /// The search indexes that the source has at this point of its files, as messages name them.
    pub indexes: BTreeSet<String>,
}

impl Report {
    pub fn note(&mut self, subject: String, loss: Loss) {
        if loss == Loss::RequiredMetadata {
            self.left_out.push(format!("{subject}: {loss}"));
        } else if loss == Loss::SearchIndex {
            self.indexes.insert(subject);
        } else if let Some((first, has_others)) = self.losses.get_mut(&loss) {
            *has_others |= *first != subject;
        } else {
            self.losses.insert(loss, (subject, false));
        }
    }

    /// One warning for each search index, and for each other kind of loss that is not in `left_out`.
    pub fn warnings(&self) -> Vec<String> {
        let warning = |(loss, (first, has_others)): (&Loss, &(String, bool))| {
            format!("{first}{}: {loss}", if *has_others { " and others" } else { "" })
        };
        let indexes = self.indexes.iter().map(|index| format!("{index}: {}", Loss::SearchIndex));
        self.losses.iter().map(warning).chain(indexes).collect()
    }
}
