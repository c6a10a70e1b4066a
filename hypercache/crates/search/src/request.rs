//! The arguments of `FT.SEARCH`.

use std::collections::BTreeMap;
use std::sync::Arc;

use hypercache_resp::{Args, Cursor, number};

use crate::aggregate::source::Column;
use crate::arguments::{OptionValues, keyword};
use crate::definition::field::Kind;
use crate::definition::{Definition, FIELDS_MAX, KeyType};
use crate::error::{Error, excerpt, invalid};
use crate::index::ranking::WholeTexts;
use crate::query::{Clause, Query, Settings};
use crate::selector::Selector;
use crate::text::Language;
use crate::{arguments, geo, query};

/// Bounds the end of the window, like Redis's default `MAXSEARCHRESULTS`.
const RESULTS_MAX: usize = 1_000_000;
/// The most arguments after `PARAMS` or `INKEYS`.
pub const LIST_MAX: usize = 131_072;
/// The most bytes after `RETURN`. It bounds the time for parsing paths.
pub const RETURN_BYTES_MAX: usize = 64 << 10;
const UNSUPPORTED: &str = "WITHPAYLOADS WITHSORTKEYS SUMMARIZE HIGHLIGHT SLOP INORDER EXPANDER \
                           EXPLAINSCORE PAYLOAD WITHOUTCOUNT WITHCURSOR FORMAT";

/// A parsed search.
#[derive(Debug)]
pub struct Request {
    /// The number of results to skip.
    pub offset: usize,
    /// The most results to return.
    pub count: usize,
    /// The argument of `TIMEOUT`.
    pub timeout_ms: Option<u64>,
    pub dialect: usize,
    pub(crate) definition: Arc<Definition>,
    pub(crate) query: Query,
    /// The clauses of `FILTER` and `GEOFILTER`.
    pub(crate) filters: Vec<Clause>,
    /// The keys of `INKEYS`.
    pub(crate) keys: Option<Vec<Box<[u8]>>>,
    pub(crate) sort: Option<Sort>,
    pub(crate) whole_texts: WholeTexts,
    /// The fields of `RETURN`. `None` returns the whole document, and an empty list no content.
    pub(crate) returned: Option<Vec<Returned>>,
    /// The field of `SORTBY`. When the whole document is returned, this field comes first.
    pub(crate) sort_field: Option<Returned>,
    pub(crate) with_scores: bool,
    /// Set for the search of an aggregation, whose hits are written as rows.
    pub(crate) columns: Option<Vec<Column>>,
}

#[derive(Debug, Clone, Copy)]
pub struct Sort {
    pub by: SortKey,
    pub is_descending: bool,
}

#[derive(Debug, Clone, Copy)]
pub enum SortKey {
    Field(usize),
    /// A position in `Query::vectors`.
    Distance(usize),
}

#[derive(Debug)]
pub struct Returned {
    pub name: Box<[u8]>,
    pub source: Source,
}

#[derive(Debug)]
pub enum Source {
    /// A position in `Query::vectors`.
    Distance(usize),
    HashField(Box<[u8]>),
    Path(Selector),
    /// A name that is neither in a JSON index's schema nor a path.
    Absent,
}

/// The options that can be resolved only once the query is parsed.
struct Deferred<'a> {
    settings: Settings<'a>,
    sort: Option<(&'a [u8], bool)>,
    returned: Option<Args<'a>>,
    no_content: bool,
}

impl Request {
    /// Parses the arguments after the index name, beginning with the query.
    pub fn parse(definition: &Arc<Definition>, args: Args<'_>) -> Result<Self, Error> {
        let mut args = Cursor::at(args, 0);
        let text = args.value("the query")?;
        let mut request = Self {
            offset: 0,
            count: 10,
            timeout_ms: None,
            dialect: 1,
            definition: Arc::clone(definition),
            query: Query { root: Clause::NOTHING, vectors: Vec::new(), knn: None },
            filters: Vec::new(),
            keys: None,
            sort: None,
            whole_texts: WholeTexts::new(),
            returned: None,
            sort_field: None,
            with_scores: false,
            columns: None,
        };
        let settings = Settings {
            dialect: 1,
            parameters: BTreeMap::new(),
            language: definition.language,
            verbatim: false,
            keeps_stop_words: false,
            scope: definition.text_fields().collect(),
        };
        let mut deferred = Deferred { settings, sort: None, returned: None, no_content: false };
        while let Some(option) = args.next() {
            request.parse_option(option, &mut args, &mut deferred)?;
        }
        request.query = query::parse(definition, &deferred.settings, text)?;
        request.dialect = deferred.settings.dialect;
        if let Some((name, is_descending)) = deferred.sort {
            let by = request.sort_key(name)?;
            request.sort = Some(Sort { by, is_descending });
            if let SortKey::Field(at) = by {
                let name = &definition.fields[at].name;
                request.sort_field = Some(Returned { name: name.clone(), source: request.source(name)? });
            }
        }
        let returned = deferred.returned.map(|names| request.resolve_returned(names)).transpose()?;
        request.returned = if deferred.no_content { Some(Vec::new()) } else { returned };
        Ok(request)
    }

    /// The K of a KNN query.
    pub fn knn(&self) -> Option<usize> {
        self.query.knn
    }

    /// Whether the query has a KNN clause or a vector range.
    pub fn is_vector_query(&self) -> bool {
        !self.query.vectors.is_empty()
    }

    /// Whether a JSON field is returned as an array of all its values.
    pub(crate) fn returns_arrays(&self) -> bool {
        self.dialect == 3
    }

    /// Widens `offset` and `count` to all results that one part of a sharded search can contribute.
    pub fn widen(&mut self) {
        let end = if self.count == 0 { 0 } else { self.offset + self.count };
        (self.offset, self.count) = (0, self.query.knn.unwrap_or(end));
    }

    fn parse_option<'a>(
        &mut self,
        option: &[u8],
        args: &mut Cursor<'a>,
        deferred: &mut Deferred<'a>,
    ) -> Result<(), Error> {
        let settings = &mut deferred.settings;
        match &*keyword(option) {
            "NOCONTENT" => deferred.no_content = true,
            "VERBATIM" => settings.verbatim = true,
            "NOSTOPWORDS" => settings.keeps_stop_words = true,
            "WITHSCORES" => self.with_scores = true,
            // The total is always exact.
            "WITHCOUNT" => {}
            "LIMIT" => {
                self.offset = args.count_of("LIMIT", 0, RESULTS_MAX)?;
                self.count = args.count_of("LIMIT", 0, RESULTS_MAX)?;
                Error::check_limit("LIMIT", self.offset + self.count, RESULTS_MAX)?;
            }
            "TIMEOUT" => self.timeout_ms = Some(args.count_of("TIMEOUT", 0, u32::MAX as usize)? as u64),
            "DIALECT" => match args.count_of("DIALECT", 1, usize::MAX)? {
                dialect @ ..=3 => settings.dialect = dialect,
                dialect => return Err(Error::Unsupported(format!("DIALECT {dialect}"))),
            },
            "LANGUAGE" => settings.language = Language::parse(args.value("LANGUAGE")?)?,
            "SCORER" => match &*keyword(args.value("SCORER")?) {
                "BM25STD" => {}
                other => return Err(Error::Unsupported(format!("SCORER {other}"))),
            },
            "SORTBY" if deferred.sort.is_some() => {
                return Err(invalid!("Multiple SORTBY steps are not allowed"));
            }
            "SORTBY" => deferred.sort = Some((args.value("SORTBY")?, !args.word("ASC") && args.word("DESC"))),
            "RETURN" if deferred.returned.is_some() => return Err(invalid!("RETURN was specified twice")),
            "RETURN" => deferred.returned = Some(args.list("RETURN", 3 * FIELDS_MAX)?),
            "PARAMS" => add_parameters(&mut settings.parameters, args.list("PARAMS", LIST_MAX)?)?,
            "INKEYS" => self.keys = Some(args.list("INKEYS", LIST_MAX)?.iter().map(Box::from).collect()),
            "INFIELDS" => {
                let names = args.list("INFIELDS", FIELDS_MAX)?.iter();
                let fields = names.map(|name| self.field_of_type("INFIELDS", name, "TEXT"));
                let fields = fields.collect::<Result<Vec<_>, _>>()?;
                settings.scope = self
                    .definition
                    .text_fields()
                    .filter(|at| fields.is_empty() || fields.contains(at))
                    .collect();
            }
            "FILTER" => {
                let field = self.field_of_type("FILTER", args.value("FILTER")?, "NUMERIC")?;
                self.filters.push(Clause::Range(field, query::between(bound(args)?, bound(args)?)));
            }
            "GEOFILTER" => {
                let field = self.field_of_type("GEOFILTER", args.value("GEOFILTER")?, "GEO")?;
                let numbers =
                    [args.number("GEOFILTER")?, args.number("GEOFILTER")?, args.number("GEOFILTER")?];
                self.filters.push(Clause::Near(field, geo::circle(numbers, args.value("GEOFILTER")?)?));
            }
            _ => return Err(arguments::refuse(option, UNSUPPORTED)),
        }
        Error::check_limit("FILTER", self.filters.len(), FIELDS_MAX).map(drop)
    }

    fn field_of_type(&self, option: &str, name: &[u8], kind: &str) -> Result<usize, Error> {
        let field = self.definition.field(name).filter(|at| self.definition.fields[*at].kind.name() == kind);
        field.ok_or_else(|| invalid!("Bad arguments for {option}: `{}` is not a {kind} field", excerpt(name)))
    }

    fn distance_named(&self, name: &[u8]) -> Option<usize> {
        self.query.vectors.iter().position(|query| query.alias.as_deref() == Some(name))
    }

    fn sort_key(&self, name: &[u8]) -> Result<SortKey, Error> {
        let find = |name| {
            self.distance_named(name)
                .map(SortKey::Distance)
                .or(self.definition.field(name).map(SortKey::Field))
        };
        match find(name).or_else(|| find(name.strip_prefix(b"@")?)) {
            Some(SortKey::Field(at)) if matches!(self.definition.fields[at].kind, Kind::Vector(_)) => {
                Err(Error::Unsupported("SORTBY on a VECTOR field".to_owned()))
            }
            Some(key) => Ok(key),
            None => Err(invalid!("Property `{}` not loaded nor in schema", excerpt(name))),
        }
    }

    fn resolve_returned(&self, names: Args<'_>) -> Result<Vec<Returned>, Error> {
        Error::check_limit("The size of RETURN", names.bytes(), RETURN_BYTES_MAX)?;
        let mut names = Cursor::at(names, 0);
        let mut returned = Vec::<Returned>::new();
        while let Some(identifier) = names.next() {
            let name = if names.word("AS") { names.value("RETURN path AS name")? } else { identifier };
            if returned.iter().all(|earlier| *earlier.name != *name) {
                returned.push(Returned { name: name.into(), source: self.source(identifier)? });
            }
        }
        Ok(returned)
    }

    pub(crate) fn source(&self, identifier: &[u8]) -> Result<Source, Error> {
        if let Some(at) = self.distance_named(identifier) {
            return Ok(Source::Distance(at));
        }
        let field = self.definition.field(identifier).map(|at| &self.definition.fields[at]);
        Ok(match (self.definition.key_type, field.and_then(|field| field.selector.as_ref())) {
            (KeyType::Hash, _) => {
                Source::HashField(field.map_or(identifier, |field| &field.identifier).into())
            }
            (KeyType::Json, Some(selector)) => Source::Path(selector.clone()),
            (KeyType::Json, None) if identifier.starts_with(b"$") => {
                Source::Path(Selector::parse(identifier)?)
            }
            (KeyType::Json, None) => Source::Absent,
        })
    }
}

fn add_parameters<'a>(parameters: &mut BTreeMap<&'a [u8], &'a [u8]>, list: Args<'a>) -> Result<(), Error> {
    let list = Vec::from_iter(list.iter());
    let (pairs, []) = list.as_chunks() else {
        return Err(invalid!("Parameters must be specified in PARAM VALUE pairs"));
    };
    if !parameters.is_empty() {
        return Err(invalid!("Multiple PARAMS are not allowed. Parameters can be defined only once"));
    }
    for [name, value] in pairs {
        if parameters.insert(name, value).is_some() {
            return Err(invalid!("Duplicate parameter `{}`", excerpt(name)));
        }
    }
    Ok(())
}

/// A bound of `FILTER`, and whether it is exclusive.
fn bound(args: &mut Cursor<'_>) -> Result<(f64, bool), Error> {
    let text = args.value("FILTER")?;
    let exclusive = text.strip_prefix(b"(");
    let number = number::float(exclusive.unwrap_or(text));
    Ok((
        number.ok_or_else(|| invalid!("Bad arguments for FILTER: `{}`", excerpt(text)))?,
        exclusive.is_some(),
    ))
}
