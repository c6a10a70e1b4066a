//! A field of a schema.

use hypercache_resp::Cursor;

use crate::arguments;
use crate::arguments::{OptionValues, keyword};
use crate::definition::KeyType;
use crate::error::{Error, excerpt, invalid};
use crate::selector::Selector;
use crate::vector::{Algorithm, ElementType, Metric};

const DIMENSION_MAX: usize = 32_768;
const M_MAX: usize = 512;
const EF_CONSTRUCTION_MAX: usize = 4096;
pub const EF_RUNTIME_MAX: usize = 1_000_000;
pub const EPSILON_MAX: f64 = 1e6;
pub const WEIGHT_MAX: f64 = 1e6;

#[derive(Debug)]
pub struct Field {
    /// The hash field or the JSONPath.
    pub identifier: Box<[u8]>,
    /// The name in queries.
    pub name: Box<[u8]>,
    /// The parsed identifier, in a JSON index.
    pub selector: Option<Selector>,
    pub kind: Kind,
    pub sortable: bool,
    /// `UNF`: a `SORTABLE` field sorts without folding.
    pub unnormalized: bool,
    pub no_index: bool,
    /// Only reported. Suffix queries work on every field.
    pub suffix_trie: bool,
    pub index_empty: bool,
    pub index_missing: bool,
}

#[derive(Debug, Clone, Copy)]
pub enum Kind {
    Text { weight: f64, stems: bool },
    Tag { separator: Option<u8>, case_sensitive: bool },
    Numeric,
    Geo,
    Vector(VectorField),
}

#[derive(Debug, Clone, Copy)]
pub struct VectorField {
    pub algorithm: Algorithm,
    pub element: ElementType,
    pub dimension: usize,
    pub metric: Metric,
}

impl Kind {
    pub fn name(&self) -> &'static str {
        match self {
            Self::Text { .. } => "TEXT",
            Self::Tag { .. } => "TAG",
            Self::Numeric => "NUMERIC",
            Self::Geo => "GEO",
            Self::Vector(_) => "VECTOR",
        }
    }
}

impl Field {
    /// Parses what follows the identifier.
    pub fn parse(identifier: &[u8], key_type: KeyType, args: &mut Cursor<'_>) -> Result<Self, Error> {
        let name = if args.word("AS") { args.value("AS")? } else { identifier };
        let kind = args.next().ok_or_else(|| invalid!("Field `{}` does not have a type", excerpt(name)))?;
        let is_json = key_type == KeyType::Json;
        let kind = match &*keyword(kind) {
            "TEXT" => Kind::Text { weight: 1.0, stems: true },
            "TAG" => Kind::Tag { separator: (!is_json).then_some(b','), case_sensitive: false },
            "NUMERIC" => Kind::Numeric,
            "VECTOR" => Kind::Vector(VectorField::parse(args)?),
            "GEO" => Kind::Geo,
            "GEOSHAPE" => return Err(Error::Unsupported("The field type GEOSHAPE".to_owned())),
            other => return Err(invalid!("Invalid field type `{other}` for field `{}`", excerpt(name))),
        };
        let mut field = Self {
            identifier: identifier.into(),
            name: name.into(),
            selector: is_json.then(|| Selector::parse(identifier)).transpose()?,
            kind,
            sortable: false,
            unnormalized: false,
            no_index: false,
            suffix_trie: false,
            index_empty: false,
            index_missing: false,
        };
        while field.parse_option(args)? {}
        if field.no_index && field.index_missing {
            return Err(invalid!(
                "Field `{}` cannot be defined with both NOINDEX and INDEXMISSING",
                excerpt(name)
            ));
        }
        field.unnormalized |= field.sortable
            && (is_json || matches!(field.kind, Kind::Numeric | Kind::Tag { case_sensitive: true, .. }));
        Ok(field)
    }

    /// Whether sorting and aggregations use the value in lower case.
    pub fn folds_case(&self) -> bool {
        self.sortable && !self.unnormalized
    }

    /// Returns false if the next argument is not an option of this type, and so starts the next field.
    fn parse_option(&mut self, args: &mut Cursor<'_>) -> Result<bool, Error> {
        let mut rest = *args;
        let Some(option) = rest.next() else { return Ok(false) };
        match (&*keyword(option), &mut self.kind) {
            ("INDEXMISSING", _) => self.index_missing = true,
            (_, Kind::Vector(_)) => return Ok(false),
            ("SORTABLE", _) => self.sortable = true,
            ("UNF", _) if self.sortable => self.unnormalized = true,
            ("NOINDEX", _) => self.no_index = true,
            (_, Kind::Numeric | Kind::Geo) => return Ok(false),
            ("WITHSUFFIXTRIE", _) => self.suffix_trie = true,
            ("INDEXEMPTY", _) => self.index_empty = true,
            ("NOSTEM", Kind::Text { stems, .. }) => *stems = false,
            ("WEIGHT", Kind::Text { weight, .. }) => {
                *weight = arguments::amount("WEIGHT", rest.value("WEIGHT")?, WEIGHT_MAX)?;
            }
            ("PHONETIC", Kind::Text { .. }) => return Err(Error::Unsupported("PHONETIC".to_owned())),
            ("CASESENSITIVE", Kind::Tag { case_sensitive, .. }) => *case_sensitive = true,
            ("SEPARATOR", Kind::Tag { separator, .. }) => match rest.value("SEPARATOR")? {
                [byte] => *separator = Some(*byte),
                _ => return Err(invalid!("Bad arguments for SEPARATOR: expected a single character")),
            },
            _ => return Ok(false),
        }
        *args = rest;
        Ok(true)
    }

    pub fn is_text(&self) -> bool {
        matches!(self.kind, Kind::Text { .. })
    }

    pub fn stems(&self) -> bool {
        matches!(self.kind, Kind::Text { stems: true, .. })
    }

    /// What each word of the field adds to a term's frequency and to a document's length.
    pub fn weight(&self) -> f64 {
        if let Kind::Text { weight, .. } = self.kind { weight } else { 0.0 }
    }
}

impl VectorField {
    fn parse(args: &mut Cursor<'_>) -> Result<Self, Error> {
        let mut algorithm = match &*keyword(args.value("VECTOR")?) {
            "FLAT" => Algorithm::Flat,
            "HNSW" => Algorithm::HNSW,
            other => return Err(Error::Unsupported(format!("The vector algorithm {other}"))),
        };
        let mut attributes = Cursor::at(args.list("the number of vector attributes", usize::MAX)?, 0);
        let (mut element, mut dimension, mut metric) = (None, None, None);
        while let Some(attribute) = attributes.next() {
            let name = keyword(attribute);
            let value = attributes.value(&name)?;
            let count = |option, min, max| arguments::count(option, value, min, max);
            match (&*name, &mut algorithm) {
                ("TYPE", _) => element = Some(named(&ElementType::ALL, ElementType::name, &name, value)?),
                ("DIM", _) => dimension = Some(count("DIM", 1, DIMENSION_MAX)?),
                ("DISTANCE_METRIC", _) => metric = Some(named(&Metric::ALL, Metric::name, &name, value)?),
                // Allocation hints, which do not affect results.
                ("INITIAL_CAP", _) => drop(count("INITIAL_CAP", 0, usize::MAX)?),
                ("BLOCK_SIZE", _) => drop(count("BLOCK_SIZE", 0, usize::MAX)?),
                ("M", Algorithm::Hnsw { m, .. }) => *m = count("M", 2, M_MAX)?,
                ("EF_CONSTRUCTION", Algorithm::Hnsw { ef_construction, .. }) => {
                    *ef_construction = count("EF_CONSTRUCTION", 1, EF_CONSTRUCTION_MAX)?;
                }
                ("EF_RUNTIME", Algorithm::Hnsw { ef_runtime, .. }) => {
                    *ef_runtime = count("EF_RUNTIME", 1, EF_RUNTIME_MAX)?;
                }
                ("EPSILON", Algorithm::Hnsw { epsilon, .. }) => {
                    *epsilon = arguments::amount("EPSILON", value, EPSILON_MAX)?;
                }
                (_, Algorithm::Flat) => return Err(invalid!("Bad arguments for algorithm FLAT: {name}")),
                _ => return Err(invalid!("Bad arguments for algorithm HNSW: {name}")),
            }
        }
        let missing =
            |name| invalid!("Missing mandatory parameter: cannot create a vector index without {name}");
        Ok(Self {
            algorithm,
            element: element.ok_or_else(|| missing("TYPE"))?,
            dimension: dimension.ok_or_else(|| missing("DIM"))?,
            metric: metric.ok_or_else(|| missing("DISTANCE_METRIC"))?,
        })
    }
}

fn named<T: Copy>(all: &[T], name_of: fn(T) -> &'static str, option: &str, name: &[u8]) -> Result<T, Error> {
    let found = all.iter().copied().find(|known| name.eq_ignore_ascii_case(name_of(*known).as_bytes()));
    found.ok_or_else(|| invalid!("Bad arguments for {option}: `{}`", excerpt(name)))
}
