//! Recognizes Raft logs that have forked.
//!
//! A voter whose data directory was rolled back has forgotten its votes, so it can help to elect a leader that lacks
//! committed entries. A node that has those entries may return later, even with a higher term. The running quorum keeps
//! its own log: it does not vote for the returning node, and the leader then replaces that node's entries. Without a
//! rollback, these checks refuse only messages that Raft would refuse too.

use std::cmp::Ordering;

use serde::{Deserialize, Serialize};

use crate::raft::format::{LogPosition, Message, Vote};

/// Whether no log can contain both positions. Along a log, the entries' `(term, node)` pair never decreases.
fn contradict(one: LogPosition, other: LogPosition) -> bool {
    let leaders = (one.term, one.node).cmp(&(other.term, other.node));
    leaders != Ordering::Equal && leaders != one.index.cmp(&other.index)
}

/// The first and the last position that each recent leader has written to a log. The positions remain after the entries
/// are purged.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct Outline(Vec<LogPosition>);

impl Outline {
    /// The number of positions that are kept, which covers 100 leaders or more.
    const POSITIONS_MAX: usize = 200;

    /// Adds a position, unless the outline already reaches that far.
    pub(super) fn add(&mut self, position: LogPosition) {
        let has_same_leader =
            |other: &LogPosition| (other.term, other.node) == (position.term, position.node);
        match self.0.as_mut_slice() {
            [.., last] if last.index >= position.index => {}
            [.., first, last] if has_same_leader(first) => *last = position,
            _ => self.0.push(position),
        }
        self.0.drain(..self.0.len().saturating_sub(Self::POSITIONS_MAX));
    }

    pub(super) fn contradicts(&self, position: LogPosition) -> bool {
        self.0.iter().any(|own| contradict(*own, position))
    }
}

/// The sender of a message whose log lacks an entry that the receiver has applied.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Fork {
    Candidate,
    Leader,
}

/// Compares a message with the receiver's vote and its last applied entry.
pub(super) fn find(message: &Message, own_vote: Option<Vote>, applied: Option<LogPosition>) -> Option<Fork> {
    let applied = applied?;
    match message {
        Message::Vote(candidacy) | Message::PreVote(candidacy) => {
            candidacy.outline.contradicts(applied).then_some(Fork::Candidate)
        }
        // A deposed leader may have entries that were never committed, which is not a fork. Raft rejects that leader
        // because its vote is outdated.
        Message::Append { vote, .. } | Message::Install { vote, .. }
            if own_vote.is_some_and(|own| (own.term, own.node) > (vote.term, vote.node)) =>
        {
            None
        }
        Message::Append { after, entries, committed, .. } => {
            let mut positions = after.iter().chain(committed).chain(entries.iter().map(|entry| &entry.place));
            positions.any(|position| contradict(applied, *position)).then_some(Fork::Leader)
        }
        Message::Install { state, .. } => state.outline.contradicts(applied).then_some(Fork::Leader),
        Message::Transfer { .. } | Message::Propose(_) => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::raft::format::{Candidacy, Entry, Payload};

    /// Every log of one to four entries, written by three leaders of which two share a term.
    fn logs() -> Vec<Vec<Entry>> {
        let mut logs: Vec<Vec<Entry>> = vec![Vec::new()];
        for index in 0..4 {
            let longest: Vec<_> = logs.iter().filter(|log| log.len() as u64 == index).cloned().collect();
            for (log, (term, node)) in
                longest.iter().flat_map(|log| [(1, 1), (2, 1), (2, 2)].map(|it| (log, it)))
            {
                let entry = Entry { place: LogPosition { term, node, index }, says: Payload::Nothing };
                if log.last().is_none_or(|last| last.place < entry.place) {
                    logs.push([log.clone(), vec![entry]].concat());
                }
            }
        }
        logs.split_off(1)
    }

    #[test]
    fn a_candidate_is_refused_exactly_if_its_log_has_another_entry_in_place_of_the_applied_one() {
        for (own, other) in logs().iter().flat_map(|own| logs().into_iter().map(move |other| (own, other))) {
            let applied = own.last().unwrap().place;
            let Some(in_its_place) = other.get(own.len() - 1).map(|entry| entry.place) else { continue };
            let mut outline = Outline::default();
            other.iter().for_each(|entry| outline.add(entry.place));
            let vote = Vote { term: 3, node: 2, has_won: false };
            let candidacy = Candidacy { vote, last: None, is_transfer: false, outline };
            let expected = (in_its_place != applied).then_some(Fork::Candidate);
            assert_eq!(
                find(&Message::Vote(candidacy), None, Some(applied)),
                expected,
                "{applied:?} {other:?}"
            );
        }
    }

    #[test]
    fn only_a_leader_that_is_not_deposed_proves_a_fork() {
        let vote = |term| Vote { term, node: 1, has_won: true };
        let at = |term| Some(LogPosition { term, node: 1, index: 5 });
        let append =
            |term, after| Message::Append { vote: vote(term), after, entries: Vec::new(), committed: None };
        assert_eq!(find(&append(1, at(1)), Some(vote(2)), at(2)), None);
        assert_eq!(find(&append(3, at(2)), Some(vote(2)), at(2)), None);
        assert_eq!(find(&append(3, at(1)), Some(vote(2)), at(2)), Some(Fork::Leader));
    }
}
