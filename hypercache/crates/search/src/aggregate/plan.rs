//! Resolves the properties that the steps name to the slots of a row.
//!
//! Each `GROUPBY` begins a new stage with its own rows. In the first stage, naming a field of the schema loads the
//! field. As in Redis, a `SORTABLE` field is then in lower case, until a `LOAD` replaces it with the value as it was
//! written.

use std::collections::BTreeMap;

use hypercache_resp::{Args, Cursor};

use crate::aggregate::expression::Expression;
use crate::aggregate::reducer::Reducer;
use crate::aggregate::source::{Column, Origin};
use crate::aggregate::steps::{Arrange, Step};
use crate::aggregate::table::Layout;
use crate::aggregate::{Aggregation, CursorOptions, Written, WrittenReducer};
use crate::arguments::{OptionValues, keyword};
use crate::definition::field::Kind;
use crate::definition::{FIELDS_MAX, KeyType};
use crate::error::{Error, excerpt, invalid};
use crate::request::{RETURN_BYTES_MAX, Request, Source};

const KEY: &[u8] = b"__key";
const SCORE: &[u8] = b"__score";
/// The rows that a `SORTBY` returns without `MAX` or `LIMIT`, as in Redis.
const SORTED_ROWS: usize = 10;
const SORT_KEYS_MAX: usize = 8;

pub struct Planner {
    request: Request,
    columns: Vec<Column>,
    /// The position in `columns` of each property that is still a folded field.
    folded: BTreeMap<Box<[u8]>, usize>,
    /// The bytes of the identifiers that are loaded.
    loaded_bytes: usize,
    steps: Vec<Step>,
    /// The current stage.
    layout: Layout,
    /// The width of the first stage, once it has ended.
    first_width: Option<usize>,
}

impl Planner {
    pub fn new(request: Request) -> Self {
        let aliases = request.query.vectors.iter().enumerate().filter_map(|(at, query)| {
            Some((query.alias.clone()?, Origin::Field { source: Source::Distance(at), is_numeric: true }))
        });
        let score = request.with_scores.then(|| (SCORE.into(), Origin::Score));
        let (names, origins): (Vec<_>, Vec<_>) = aliases.chain(score).unzip();
        Self {
            columns: origins
                .into_iter()
                .enumerate()
                .map(|(slot, origin)| Column::as_written(slot, origin))
                .collect(),
            folded: BTreeMap::new(),
            layout: Layout { names: names.into_iter().map(Some).collect(), document: None },
            loaded_bytes: 0,
            steps: Vec::new(),
            first_width: None,
            request,
        }
    }

    pub(super) fn add(&mut self, step: &Written<'_>) -> Result<(), Error> {
        match *step {
            Written::LoadAll | Written::Load(_) if self.first_width.is_some() => {
                return Err(invalid!("LOAD cannot be applied after projectors or reducers"));
            }
            Written::LoadAll if self.layout.document.is_some() => {}
            Written::LoadAll => {
                let slot = self.add_slot(None)?;
                self.layout.document = Some(slot);
                self.columns.push(Column::as_written(slot, Origin::Document));
                for name in self.folded.keys().cloned().collect::<Vec<_>>() {
                    self.unfold(&name)?;
                }
            }
            Written::Load(list) => {
                let mut list = Cursor::at(list, 0);
                while let Some(identifier) = list.next().map(without_sigil) {
                    let name = if list.word("AS") { list.value("LOAD path AS name")? } else { identifier };
                    if self.layout.slot_of(name).is_none() {
                        let (origin, slot) = (self.origin(identifier)?, self.add_slot(Some(name))?);
                        self.columns.push(Column::as_written(slot, origin));
                    } else if identifier == name {
                        self.unfold(name)?;
                    }
                }
            }
            Written::Group(properties, ref reducers) => self.group(properties, reducers)?,
            Written::Apply { expression, name } => {
                let expression = Expression::parse(expression, &mut |name| self.resolve(name))?;
                let slot = self.layout.slot_of(name).map_or_else(|| self.add_slot(Some(name)), Ok)?;
                self.folded.remove(name);
                self.steps.push(Step::Apply(expression, slot));
            }
            Written::Filter(expression) => {
                let expression = Expression::parse(expression, &mut |name| self.resolve(name))?;
                self.steps.push(Step::Filter(expression));
            }
            Written::Sort { keys, max } => self.sort(keys, max)?,
            Written::Limit { offset, count } => match self.arrange().map(|at| &mut self.steps[at]) {
                Some(Step::Arrange(arrange)) => (arrange.offset, arrange.count) = (offset, count),
                _ => self.steps.push(Step::Arrange(Arrange { keys: Vec::new(), offset, count })),
            },
        }
        Ok(())
    }

    pub fn finish(mut self, cursor: Option<CursorOptions>) -> Aggregation {
        self.request.count = match self.steps.first() {
            Some(Step::Arrange(arrange)) if arrange.keys.is_empty() => arrange.end(),
            _ => usize::MAX,
        };
        // An aggregation reads many keys once, which should not protect them from eviction.
        self.request.returned = Some(Vec::new());
        self.request.columns = Some(self.columns);
        let width = self.first_width.unwrap_or(self.layout.names.len());
        Aggregation { request: self.request, cursor, steps: self.steps, width, layout: self.layout }
    }

    fn add_slot(&mut self, name: Option<&[u8]>) -> Result<usize, Error> {
        self.layout.names.push(name.map(Box::from));
        Ok(Error::check_limit("The number of properties", self.layout.names.len(), FIELDS_MAX)? - 1)
    }

    fn origin(&mut self, identifier: &[u8]) -> Result<Origin, Error> {
        self.loaded_bytes =
            Error::check_limit("The size of LOAD", self.loaded_bytes + identifier.len(), RETURN_BYTES_MAX)?;
        let definition = &self.request.definition;
        let is_numeric = definition
            .field(identifier)
            .is_some_and(|at| matches!(definition.fields[at].kind, Kind::Numeric));
        Ok(match identifier {
            KEY => Origin::Key,
            _ => Origin::Field { source: self.request.source(identifier)?, is_numeric },
        })
    }

    /// Loads a field that a step names but that no `LOAD` has loaded.
    fn load_implicitly(&mut self, name: &[u8]) -> Result<usize, Error> {
        let (origin, slot) = (self.origin(name)?, self.add_slot(Some(name))?);
        let definition = &self.request.definition;
        let folds_case = definition.field(name).is_some_and(|at| definition.fields[at].folds_case());
        if folds_case && self.layout.document.is_none() {
            self.folded.insert(name.into(), self.columns.len());
            self.columns.push(Column { slot: None, folded_slot: Some(slot), origin });
        } else {
            self.columns.push(Column::as_written(slot, origin));
        }
        Ok(slot)
    }

    /// Makes later steps see a case-folded field as it was written.
    fn unfold(&mut self, name: &[u8]) -> Result<(), Error> {
        if let (Some(at), Some(folded_slot)) = (self.folded.remove(name), self.layout.slot_of(name)) {
            self.layout.names[folded_slot] = None;
            self.columns[at].slot = Some(self.add_slot(Some(name))?);
        }
        Ok(())
    }

    fn resolve(&mut self, name: &[u8]) -> Result<usize, Error> {
        if let Some(slot) = self.layout.slot_of(name) {
            return Ok(slot);
        }
        let definition = &self.request.definition;
        let is_in_document = self.layout.document.is_some() && definition.key_type == KeyType::Hash;
        if self.first_width.is_none() && (name == KEY || is_in_document || definition.field(name).is_some()) {
            return self.load_implicitly(name);
        }
        Err(invalid!("Property `{}` not loaded nor in pipeline", excerpt(name)))
    }

    fn group(&mut self, properties: Args<'_>, written: &[WrittenReducer<'_>]) -> Result<(), Error> {
        let (mut keys, mut reducers, mut names) = (Vec::new(), Vec::new(), Vec::<Box<[u8]>>::new());
        for property in properties.iter() {
            let name = property.strip_prefix(b"@").ok_or_else(|| {
                invalid!(
                    "Bad arguments for GROUPBY: Unknown property `{0}`. Did you mean `@{0}`?",
                    excerpt(property)
                )
            })?;
            keys.push(self.resolve(name)?);
            names.push(name.into());
        }
        for WrittenReducer { function, args, name } in written {
            reducers.push(Reducer::parse(function, *args, &mut |name| self.resolve(without_sigil(name)))?);
            let generated = || {
                let args = args.iter().map(without_sigil).collect::<Vec<_>>().join(&b',');
                [&b"__generated_alias"[..], function, &args].concat().to_ascii_lowercase().into()
            };
            names.push(name.map_or_else(generated, Box::from));
        }
        self.first_width.get_or_insert(self.layout.names.len());
        self.layout = Layout::default();
        for name in &names {
            if self.layout.slot_of(name).is_some() {
                return Err(invalid!("Property `{}` specified more than once", excerpt(name)));
            }
            self.add_slot(Some(name))?;
        }
        self.steps.push(Step::Group { keys, reducers });
        Ok(())
    }

    fn sort(&mut self, list: Args<'_>, max: usize) -> Result<(), Error> {
        let mut keys: Vec<(usize, bool)> = Vec::new();
        for word in list.iter() {
            match (word.strip_prefix(b"@"), &*keyword(word), keys.last_mut()) {
                (Some(name), ..) => keys.push((self.resolve(name)?, false)),
                (None, order @ ("ASC" | "DESC"), Some(last)) => last.1 = order == "DESC",
                _ => {
                    return Err(invalid!(
                        "MISSING ASC or DESC after sort field ({0}). Did you mean `@{0}`?",
                        excerpt(word)
                    ));
                }
            }
            Error::check_limit("The number of SORTBY properties", keys.len(), SORT_KEYS_MAX)?;
        }
        let (offset, count) = match self.arrange().map(|at| self.steps.remove(at)) {
            Some(Step::Arrange(earlier)) if earlier.keys.is_empty() => (earlier.offset, earlier.count),
            Some(_) => {
                return Err(invalid!(
                    "Multiple SORTBY steps are not allowed. Sort multiple fields in a single step"
                ));
            }
            None => (0, if keys.is_empty() { usize::MAX } else { SORTED_ROWS }),
        };
        self.steps.push(Step::Arrange(Arrange { keys, offset, count: if max == 0 { count } else { max } }));
        Ok(())
    }

    /// The position of this stage's `SORTBY` and `LIMIT`, which are one step in Redis wherever they appear.
    fn arrange(&self) -> Option<usize> {
        let last = self.steps.iter().rposition(|step| matches!(step, Step::Arrange(_) | Step::Group { .. }));
        last.filter(|at| matches!(self.steps[*at], Step::Arrange(_)))
    }
}

fn without_sigil(name: &[u8]) -> &[u8] {
    name.strip_prefix(b"@").unwrap_or(name)
}
