//! The options of `XADD` and `XTRIM`.

use hypercache_data::value::limits::Limits;
use hypercache_data::value::stream::references::References;
use hypercache_data::value::stream::trim::{Keep, Trim};
use hypercache_resp::Args;

use crate::args::integer;
use crate::families::stream::idempotent::Idempotent;
use crate::families::stream_id;
use crate::families::stream_id::NewId;
use crate::{ReplyError, error};

/// The default `LIMIT` of an approximate trim is this many blocks' worth of entries. The next two constants
/// bound it.
const BLOCKS_TRIMMED_MAX: usize = 100;
const ENTRIES_TRIMMED_MAX: usize = 1_000_000;
const ENTRIES_TRIMMED_OF_UNBOUNDED_BLOCKS: usize = 10_000;

const TWO_STRATEGIES: ReplyError =
    ReplyError::err("syntax error, MAXLEN and MINID options at the same time are not compatible");
const EXPLICIT_ID: ReplyError =
    ReplyError::err("syntax error, IDMP/IDMPAUTO can be used only with auto-generated IDs");
const LIMIT_ALONE: ReplyError =
    ReplyError::err("syntax error, LIMIT cannot be used without specifying a trimming strategy");
const NO_STRATEGY: ReplyError =
    ReplyError::err("syntax error, XTRIM must be called with a trimming strategy");
const LIMIT_OF_EXACT: ReplyError =
    ReplyError::err("syntax error, LIMIT cannot be used without the special ~ option");

/// The parsed options of `XADD`.
#[derive(Debug)]
pub(super) struct AddOptions<'a> {
    pub(super) trim: Option<Trim>,
    pub(super) references: Option<References>,
    pub(super) idempotent: Option<Idempotent<'a>>,
    /// `NOMKSTREAM`: do not create the stream.
    pub(super) only_present: bool,
    pub(super) id: NewId,
    /// Index of the first field.
    pub(super) fields_at: usize,
}

/// The trim options parsed so far.
#[derive(Default)]
struct Reading {
    keep: Option<Keep>,
    references: Option<References>,
    whole_blocks: bool,
    limit: Option<usize>,
}

impl<'a> AddOptions<'a> {
    pub(super) fn read(args: Args<'a>, limits: &Limits) -> Result<Self, ReplyError> {
        let (mut reading, mut only_present, mut at, mut id) = (Reading::default(), false, 2, None);
        let mut idempotent = None;
        while at < args.len() {
            if let Some(after) = reading.option(args, at)? {
                at = after;
            } else if args[at].eq_ignore_ascii_case(b"NOMKSTREAM") {
                only_present = true;
                at += 1;
            } else if let Some(after) = Idempotent::read(args, at, &mut idempotent)? {
                at = after;
            } else {
                id = Some(stream_id::new(&args[at])?);
                if idempotent.is_some() && id != Some(NewId::Auto) {
                    return Err(EXPLICIT_ID);
                }
                at += 1;
                break;
            }
        }
        let trim = reading.finish(limits)?;
        let id = id.ok_or_else(|| ReplyError::arity("xadd"))?;
        Ok(Self { trim, references: reading.references, idempotent, only_present, id, fields_at: at })
    }
}

/// Parses the options of `XTRIM`.
pub(super) fn trim_options(
    args: Args<'_>,
    limits: &Limits,
) -> Result<(Trim, Option<References>), ReplyError> {
    let (mut reading, mut at) = (Reading::default(), 2);
    while at < args.len() {
        at = reading.option(args, at)?.ok_or(error::SYNTAX)?;
    }
    if reading.keep.is_none() && reading.limit.unwrap_or(0) == 0 {
        return Err(NO_STRATEGY);
    }
    Ok((reading.finish(limits)?.ok_or(NO_STRATEGY)?, reading.references))
}

impl Reading {
    /// Reads the option at `at`, and returns the index after it. `None` if another word is there.
    fn option(&mut self, args: Args<'_>, at: usize) -> Result<Option<usize>, ReplyError> {
        if self.references.is_none()
            && let Some(references) = References::parse(&args[at])
        {
            self.references = Some(references);
            return Ok(Some(at + 1));
        }
        let is = |word: &str| args[at].eq_ignore_ascii_case(word.as_bytes());
        let (by_len, by_id) = (is("MAXLEN"), is("MINID"));
        let Some(next) = args.get(at + 1) else { return Ok(None) };
        if is("LIMIT") {
            let limit = integer(next)?;
            let negative = ReplyError::err("The LIMIT argument must be >= 0.");
            self.limit = Some(usize::try_from(limit).map_err(|_| negative)?);
            return Ok(Some(at + 2));
        }
        if !by_len && !by_id {
            return Ok(None);
        }
        if self.keep.is_some() {
            return Err(TWO_STRATEGIES);
        }
        let marked = args.len() > at + 2 && matches!(next, b"~" | b"=");
        self.whole_blocks = marked && next == b"~";
        let at = at + 1 + usize::from(marked);
        self.keep = Some(if by_id {
            Keep::From(stream_id::strict(&args[at])?)
        } else {
            let negative = ReplyError::err("The MAXLEN argument must be >= 0.");
            Keep::Len(usize::try_from(integer(&args[at])?).map_err(|_| negative)?)
        });
        Ok(Some(at + 1))
    }

    fn finish(&self, limits: &Limits) -> Result<Option<Trim>, ReplyError> {
        let Some(keep) = self.keep else {
            return match self.limit {
                None => Ok(None),
                Some(0) => Err(LIMIT_OF_EXACT),
                Some(_) => Err(LIMIT_ALONE),
            };
        };
        let limit = match self.limit {
            Some(_) if !self.whole_blocks => return Err(LIMIT_OF_EXACT),
            Some(0) => None,
            None if self.whole_blocks => Some(usual_limit(limits)),
            limit => limit,
        };
        Ok(Some(Trim { keep, whole_blocks: self.whole_blocks, limit }))
    }
}

/// The default `LIMIT` of an approximate trim.
fn usual_limit(limits: &Limits) -> usize {
    match limits.stream_node_entries {
        0 => ENTRIES_TRIMMED_OF_UNBOUNDED_BLOCKS,
        entries => entries.saturating_mul(BLOCKS_TRIMMED_MAX).min(ENTRIES_TRIMMED_MAX),
    }
}
