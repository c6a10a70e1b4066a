//! The definition of an index: the arguments of `FT.CREATE`.

pub mod field;

use std::time::Duration;

use hypercache_base::named_enum;
use hypercache_resp::{Args, Cursor};

use crate::arguments;
use crate::arguments::{OptionValues, keyword};
use crate::definition::field::Field;
use crate::error::{Error, excerpt, invalid};
use crate::text::{Language, StopWords};

const NAME_BYTES_MAX: usize = 1024;
pub const FIELDS_MAX: usize = 1024;
const PREFIXES_MAX: usize = 1024;
const STOP_WORDS_MAX: usize = 1024;
const UNSUPPORTED: &str = "FILTER LANGUAGE_FIELD SCORE_FIELD PAYLOAD_FIELD MAXTEXTFIELDS NOOFFSETS \
                           NOHL NOFIELDS NOFREQS SKIPINITIALSCAN INDEXALL ASYNC";

named_enum! {
    /// The type of the keys that an index covers, with the name that `TYPE` returns.
    pub enum KeyType as type_name {
        Hash = "hash",
        Json = "ReJSON-RL",
    }
}

/// Which keys an index covers, and its schema.
#[derive(Debug)]
pub struct Definition {
    pub name: Box<[u8]>,
    pub key_type: KeyType,
    /// Never empty: an index without `PREFIX` has the empty prefix.
    pub prefixes: Vec<Box<[u8]>>,
    /// How long a `TEMPORARY` index may be unused before it is dropped.
    pub idle_max: Option<Duration>,
    pub(crate) language: Language,
    /// The factor of every document's score.
    pub(crate) score: f64,
    pub(crate) stop_words: StopWords,
    pub(crate) fields: Vec<Field>,
}

impl Definition {
    /// Parses the arguments after `FT.CREATE`, beginning with the name. They are also the stored form, whose limit the
    /// caller checks first.
    pub fn parse(args: Args<'_>) -> Result<Self, Error> {
        let mut args = Cursor::at(args, 0);
        let name =
            args.next().filter(|name| !name.is_empty()).ok_or_else(|| invalid!("The index name is empty"))?;
        Error::check_limit("The length of the index name", name.len(), NAME_BYTES_MAX)?;
        let mut definition = Self {
            name: name.into(),
            key_type: KeyType::Hash,
            prefixes: Vec::new(),
            idle_max: None,
            language: Language::ENGLISH,
            score: 1.0,
            stop_words: StopWords::Default,
            fields: Vec::new(),
        };
        while !args.word("SCHEMA") {
            definition.parse_option(&mut args)?;
        }
        if definition.prefixes.is_empty() {
            definition.prefixes.push(Box::default());
        }
        while let Some(identifier) = args.next() {
            let field = Field::parse(identifier, definition.key_type, &mut args)?;
            if definition.field(&field.name).is_some() {
                return Err(invalid!("Duplicate field in schema - {}", excerpt(&field.name)));
            }
            definition.fields.push(field);
            Error::check_limit("The number of fields", definition.fields.len(), FIELDS_MAX)?;
        }
        if definition.fields.is_empty() {
            return Err(invalid!("Fields arguments are missing"));
        }
        Ok(definition)
    }

    fn parse_option(&mut self, args: &mut Cursor<'_>) -> Result<(), Error> {
        let option = args.next().ok_or_else(|| invalid!("No schema found"))?;
        match &*keyword(option) {
            "ON" => {
                self.key_type = match &*keyword(args.value("ON")?) {
                    "HASH" => KeyType::Hash,
                    "JSON" => KeyType::Json,
                    other => return Err(invalid!("Invalid rule type `{other}`: expected HASH or JSON")),
                }
            }
            "PREFIX" => {
                self.prefixes.extend(args.list("PREFIX", PREFIXES_MAX)?.iter().map(Box::from));
                Error::check_limit("PREFIX", self.prefixes.len(), PREFIXES_MAX)?;
            }
            "TEMPORARY" => {
                self.idle_max = Some(Duration::from_secs(args.count_of("TEMPORARY", 0, usize::MAX)? as u64));
            }
            "LANGUAGE" => self.language = Language::parse(args.value("LANGUAGE")?)?,
            "SCORE" => self.score = arguments::amount("SCORE", args.value("SCORE")?, 1.0)?,
            "STOPWORDS" => self.stop_words = StopWords::custom(args.list("STOPWORDS", STOP_WORDS_MAX)?),
            _ => return Err(arguments::refuse(option, UNSUPPORTED)),
        }
        Ok(())
    }

    pub fn field_count(&self) -> usize {
        self.fields.len()
    }

    /// The position of the field that queries call `name`.
    pub(crate) fn field(&self, name: &[u8]) -> Option<usize> {
        self.fields.iter().position(|field| *field.name == *name)
    }

    /// The positions of the searchable `TEXT` fields.
    pub(crate) fn text_fields(&self) -> impl Iterator<Item = usize> {
        (0..self.fields.len()).filter(|at| self.fields[*at].is_text() && !self.fields[*at].no_index)
    }
}
