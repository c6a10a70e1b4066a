//! Reads RDB files of all supported versions.

use std::collections::VecDeque;
use std::io;
use std::io::Read;

use crate::rdb::crc64::crc64;
use crate::rdb::file::window::Window;
use crate::rdb::file::{
    ARRAY, CHECKSUM_SINCE, COMPRESSED, Entry, Foreign, HEADER_BYTES, Item, PATH_HASH, REDIS, ReadError,
    VALKEY, describe_key, mark,
};
use crate::rdb::load::{EMPTY, UNKNOWN};
use crate::rdb::payload::{UnknownType, is_array, is_path_hash};
use crate::rdb::template::Templates;
use crate::rdb::{CUT_OFF, Loss, Malformed, Reader, kind, module, read_value_of, search, skip, version};
use crate::value::Value;
use crate::value::limits::Limits;

/// Maximum size of an encoded length.
const LENGTH_BYTES_MAX: usize = 9;

const FUNCTION_EARLY: Malformed =
    Malformed("functions in the format of the Redis 7.0 release candidates are not supported");
const NO_END: Malformed = Malformed("the value uses a pre-release module format that has no end marker");
const NO_DATABASE: Malformed = Malformed("a database number is out of range");
const NO_DEADLINE: Malformed = Malformed("an expiration time is out of range");

/// An iterator over a file's items, which ends after an error. Bytes after the end of the file stay in the
/// window.
#[derive(Debug)]
pub struct FileReader<R> {
    window: Window<R>,
    limits: Limits,
    version: u16,
    checksum: u64,
    database: u32,
    templates: Templates,
    over: bool,
    /// The losses of the last key or module, which are the next items.
    queued: VecDeque<Item>,
}

/// The metadata that precedes a key.
#[derive(Debug, Default)]
struct KeyMetadata {
    deadline: Option<u64>,
    idle: Option<u64>,
    frequency: Option<u8>,
    losses: Vec<Loss>,
}

impl<R: Read> FileReader<R> {
    /// Reads the header.
    ///
    /// # Errors
    /// The input is not an RDB file, or its version is unsupported.
    pub fn open(mut window: Window<R>, limits: &Limits) -> Result<Self, ReadError> {
        let header: &[u8; HEADER_BYTES] =
            window.ahead(HEADER_BYTES)?.first_chunk().ok_or(ReadError::NoRdb)?;
        let checksum = crc64(0, header);
        let (digits, by_valkey) = match header.strip_prefix(REDIS) {
            Some(digits) => (digits, false),
            None if header.starts_with(COMPRESSED) => return Err(ReadError::Compressed),
            None => (header.strip_prefix(VALKEY).ok_or(ReadError::NoRdb)?, true),
        };
        let number = std::str::from_utf8(digits).ok().and_then(|digits| digits.parse().ok());
        let known = |number: &u16| version::is_known(*number) && by_valkey == (*number >= version::VALKEY_9);
        let version =
            number.filter(known).ok_or_else(|| ReadError::Version(digits.escape_ascii().to_string()))?;
        window.take(HEADER_BYTES);
        Ok(Self {
            window,
            limits: *limits,
            version,
            checksum,
            database: 0,
            templates: Templates::default(),
            over: false,
            queued: VecDeque::new(),
        })
    }

    /// The RDB version of the file.
    pub fn version(&self) -> u16 {
        self.version
    }

    /// The number of bytes read so far.
    pub fn offset(&self) -> u64 {
        self.window.position()
    }

    /// The input that follows the file, once all items have been read.
    pub fn into_window(self) -> Window<R> {
        self.window
    }

    /// Takes a number or a string, which `read` decodes from the window. Nothing is consumed if that fails.
    fn part<T>(&mut self, read: impl Fn(&mut Reader<'_>) -> Result<T, Malformed>) -> Result<T, ReadError> {
        let mut wanted = 1;
        loop {
            let ahead = self.window.ahead(wanted)?;
            let mut reader = Reader::new(ahead);
            match read(&mut reader) {
                Ok(part) => {
                    let count = ahead.len() - reader.remaining();
                    self.checksum = crc64(self.checksum, self.window.take(count));
                    return Ok(part);
                }
                Err(CUT_OFF) if ahead.len() >= wanted => wanted = ahead.len() + 1,
                Err(fault) => return Err(fault.into()),
            }
        }
    }

    fn byte(&mut self) -> Result<u8, ReadError> {
        self.part(|reader| reader.byte())
    }

    fn length(&mut self) -> Result<u64, ReadError> {
        self.part(|reader| reader.length())
    }

    fn string(&mut self) -> Result<Vec<u8>, ReadError> {
        self.part(|reader| Ok(reader.string()?.into_owned()))
    }

    /// Lets `read` decode straight from the file.
    fn decode<T>(
        &mut self,
        read: impl FnOnce(&mut Reader<'_>) -> Result<T, Malformed>,
    ) -> Result<T, ReadError> {
        Ok(Reader::stream(&mut Checksummed(self), read)??)
    }

    /// As `decode`, with the file's hash templates.
    fn decode_with_templates<T>(
        &mut self,
        read: impl FnOnce(&mut Templates, &mut Reader<'_>) -> Result<T, Malformed>,
    ) -> Result<T, ReadError> {
        let mut templates = std::mem::take(&mut self.templates);
        let result = self.decode(|reader| read(&mut templates, reader));
        self.templates = templates;
        result
    }

    fn has_templates(&self) -> bool {
        version::is_redis_since(self.version, version::REDIS_8_10)
    }

    /// The next item; none at the end.
    fn item(&mut self) -> Result<Option<Item>, ReadError> {
        let mut about = KeyMetadata::default();
        loop {
            match self.byte()? {
                mark::END => return self.check().map(|()| None),
                mark::DATABASE => {
                    self.database = u32::try_from(self.length()?).map_err(|_| NO_DATABASE)?;
                }
                mark::SIZES => {
                    let (keys, expiring) = (self.length()?, self.length()?);
                    return Ok(Some(Item::Sizes { database: self.database, keys, expiring }));
                }
                mark::SLOT => {
                    let (_slot, _keys, _expiring) = (self.length()?, self.length()?, self.length()?);
                }
                mark::AUX => {
                    return Ok(Some(Item::Aux { name: self.string()?, value: self.string()? }));
                }
                mark::FUNCTION => return Ok(Some(Item::Function(self.string()?))),
                mark::FUNCTION_EARLY => return Err(FUNCTION_EARLY.into()),
                mark::MODULE => {
                    let id = self.length()?;
                    let losses = self.decode(|reader| search::module_data(id, reader))?;
                    self.queued.extend(losses);
                    if let Some(loss) = self.queued.pop_front() {
                        return Ok(Some(loss));
                    }
                }
                mark::SLOT_IMPORT if self.version >= version::VALKEY_9 => {
                    return self.slot_import().map(Some);
                }
                kind::KEY_METADATA if self.version >= version::REDIS_8_6 => {
                    about.losses = vec![self.decode(skip::key_metadata)?];
                }
                mark::HASH_TEMPLATE if self.has_templates() => {
                    self.decode_with_templates(Templates::define)?
                }
                mark::DEADLINE => {
                    let deadline = self.part(|reader| reader.number())?;
                    about.deadline = Some(checked_deadline(deadline.cast_signed())?);
                }
                mark::DEADLINE_SECONDS => {
                    let seconds = i32::from_le_bytes(self.part(|reader| reader.array())?);
                    about.deadline = Some(checked_deadline(i64::from(seconds) * 1000)?);
                }
                mark::IDLE => about.idle = Some(self.length()?),
                mark::FREQUENCY => about.frequency = Some(self.byte()?),
                kind => {
                    if let Some(item) = self.entry(kind, std::mem::take(&mut about))? {
                        return Ok(Some(item));
                    }
                }
            }
        }
    }

    fn slot_import(&mut self) -> Result<Item, ReadError> {
        let _name = self.string()?;
        let mut ranges = Vec::new();
        for _ in 0..self.length()? {
            ranges.push(format!("{}-{}", self.length()?, self.length()?));
        }
        Ok(Item::Loss { subject: format!("slots {}", ranges.join(", ")), loss: Loss::SlotImport })
    }

    /// Reads a key. Returns `None` for an empty collection, which old versions may have written.
    fn entry(&mut self, kind: u8, about: KeyMetadata) -> Result<Option<Item>, ReadError> {
        let (database, key) = (self.database, self.string()?);
        let KeyMetadata { deadline, idle, frequency, mut losses } = about;
        match self.value(kind, &mut losses) {
            Ok(Ok(value)) => {
                let item = |loss| Item::Loss { subject: describe_key(database, &key), loss };
                self.queued.extend(losses.into_iter().map(item));
                Ok(Some(Item::Entry(Entry { database, key, value, deadline, idle, frequency })))
            }
            Ok(Err(type_name)) => Ok(Some(Item::Foreign(Foreign { database, key, type_name, deadline }))),
            Err(ReadError::Malformed(EMPTY)) => Ok(None),
            Err(ReadError::Malformed(UNKNOWN)) => Err(ReadError::Type { key, kind: UnknownType(kind) }),
            Err(ReadError::Malformed(fault)) => Err(ReadError::Value { key, fault }),
            Err(error) => Err(error),
        }
    }

    /// The value that comes next, or the name of its type if that is unsupported.
    fn value(&mut self, kind: u8, losses: &mut Vec<Loss>) -> Result<Result<Value, String>, ReadError> {
        let (version, limits) = (self.version, self.limits);
        if kind == kind::MODULE_EARLY {
            return Err(NO_END.into());
        }
        if kind == kind::MODULE
            && let Some(name) = module::foreign_type(Reader::new(self.window.ahead(LENGTH_BYTES_MAX)?))?
        {
            self.length()?;
            self.decode(skip::module_items)?;
            return Ok(Err(name));
        }
        if matches!(kind, kind::HASH_TEMPLATE_ID | kind::HASH_TEMPLATE_LISTPACK_ID) && self.has_templates() {
            return self.decode_with_templates(|templates, reader| {
                Ok(Ok(templates.read(kind, reader, &limits)?.into()))
            });
        }
        if is_array(version, kind) {
            self.decode(skip::array)?;
            return Ok(Err(ARRAY.to_owned()));
        }
        if is_path_hash(version, kind) {
            self.decode(skip::path_hash)?;
            return Ok(Err(PATH_HASH.to_owned()));
        }
        self.decode(|reader| {
            let value = read_value_of(version, kind, reader, &limits)?;
            losses.extend(reader.take_losses());
            Ok(Ok(value))
        })
    }

    /// Verifies the checksum, if there is one. A value of 0 disables the check.
    fn check(&mut self) -> Result<(), ReadError> {
        let checksum = self.checksum;
        if self.version < CHECKSUM_SINCE {
            return Ok(());
        }
        let declared = self.part(|reader| reader.number())?;
        if declared == 0 || declared == checksum { Ok(()) } else { Err(ReadError::Checksum) }
    }
}

/// Reads the file and updates its checksum.
struct Checksummed<'a, R>(&'a mut FileReader<R>);

impl<R: Read> Read for Checksummed<'_, R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let count = self.0.window.ahead(1)?.len().min(buffer.len());
        buffer[..count].copy_from_slice(self.0.window.take(count));
        self.0.checksum = crc64(self.0.checksum, &buffer[..count]);
        Ok(count)
    }
}

/// A time in milliseconds since the Unix epoch.
fn checked_deadline(deadline: i64) -> Result<u64, Malformed> {
    u64::try_from(deadline).map_err(|_| NO_DEADLINE)
}

impl<R: Read> Iterator for FileReader<R> {
    type Item = Result<Item, ReadError>;

    fn next(&mut self) -> Option<Self::Item> {
        if self.over || !self.queued.is_empty() {
            return self.queued.pop_front().map(Ok);
        }
        let item = self.item().transpose();
        self.over = !matches!(item, Some(Ok(_)));
        item
    }
}
