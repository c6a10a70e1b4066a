//! What a key's name suggests. Until a consumer appears, only the name tells a job queue from a log.

/// Celery appends this and a priority to the name of a queue.
const PRIORITY_SEPARATOR: &[u8] = b"\x06\x16";

/// The purpose that the words of a key suggest.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum Hint {
    #[default]
    None,
    /// It has to do with jobs, but may be a listing.
    Jobs,
    Queue,
    /// Jobs that wait for their time.
    Delayed,
    /// Delayed jobs, or a calendar.
    Schedule,
    Retry,
    Failed,
    Processing,
    /// Jobs in progress, or users who are online.
    Active,
    /// Finished jobs.
    Done,
    /// A log, a history or a reply. It is a queue only if it is consumed like one.
    Record,
    /// It is popped like a queue and is none, such as a pool or a wake-up marker. For a lock: a deduplication key.
    Lookalike,
    Lock,
    /// A lock that is meant to be held for long.
    Lease,
}

impl Hint {
    /// Whether the name alone makes the key a part of a job queue.
    pub fn is_strong(self) -> bool {
        matches!(self, Self::Queue | Self::Delayed | Self::Retry | Self::Failed | Self::Processing)
    }

    fn of_word(word: &[u8]) -> Self {
        match word {
            b"job" | b"jobs" | b"task" | b"tasks" | b"work" | b"outbox" | b"pending" | b"incoming"
            | b"backlog" | b"waiting" | b"priority" => Self::Jobs,
            b"q" | b"pq" | b"mq" | b"queues" | b"queued" => Self::Queue,
            b"delay" | b"delayed" => Self::Delayed,
            b"schedule" | b"scheduled" | b"scheduler" | b"due" | b"timers" => Self::Schedule,
            b"retry" | b"retries" => Self::Retry,
            b"failed" | b"dead" | b"deadletter" | b"deadletters" | b"dlq" | b"poison" => Self::Failed,
            b"processing" | b"inflight" | b"inprogress" | b"wip" | b"working" | b"reserved"
            | b"intermediate" | b"unacked" => Self::Processing,
            b"active" | b"running" => Self::Active,
            b"completed" | b"done" | b"finished" | b"processed" | b"succeeded" | b"archive" | b"archived"
            | b"canceled" | b"cancelled" | b"unsuccessful" => Self::Done,
            b"log" | b"logs" | b"audit" | b"history" | b"events" | b"timeline" | b"feed" | b"recent"
            | b"latest" | b"activity" | b"metrics" | b"samples" | b"stats" | b"index" | b"result"
            | b"results" | b"reply" | b"response" | b"pidbox" | b"repeat" | b"children" | b"chat"
            | b"comments" | b"cache" | b"journal" | b"trail" | b"ledger" => Self::Record,
            b"marker" | b"login" | b"logins" | b"attempts" | b"wake" | b"wakeup" | b"pool" | b"tokens"
            | b"semaphore" | b"lock" | b"undo" | b"ratelimit" | b"limiter" | b"leaderboard" => {
                Self::Lookalike
            }
            _ if word.ends_with(b"queue") => Self::Queue,
            _ => Self::None,
        }
    }

    fn of_lock_word(word: &[u8]) -> Self {
        match word {
            b"leader" | b"election" | b"lease" | b"master" => Self::Lease,
            // The guard of a periodic job is left to expire.
            b"cron" | b"hourly" | b"daily" | b"nightly" | b"weekly" | b"monthly" => Self::Lease,
            b"dedup" | b"dedupe" | b"idempotency" | b"idempotent" | b"once" | b"seen" | b"throttle"
            | b"cooldown" | b"debounce" | b"unique" | b"uniquejobs" | b"ratelimit" => Self::Lookalike,
            b"locks" | b"lck" | b"mutex" | b"semaphore" | b"running" | b"inprogress" => Self::Lock,
            _ if [&b"block"[..], b"clock", b"unlock"].iter().any(|other| word.ends_with(other)) => Self::None,
            _ if word.ends_with(b"lock") => Self::Lock,
            _ => Self::None,
        }
    }
}

/// The classification of a key's name.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Name {
    pub hint: Hint,
    /// Whether it has a number or a random part, as one of many similar keys does.
    pub has_identifier: bool,
}

impl Name {
    /// Classifies the name of a list, a sorted set or a stream.
    pub fn of(key: &[u8]) -> Self {
        let key = Self::without_priority(key);
        let mut segments = key.rsplit(|byte| *byte == b':');
        let (last, parent) = (segments.next().unwrap_or_default(), segments.next());
        // In `queue:logs`, the application has chosen the last word.
        let is_in_queues =
            matches!(parent, Some(b"queue" | b"queues")) && !matches!(segments.next(), Some(b"bull"));
        let mut hint = Hint::None;
        let has_identifier = visit_words(key, |word| {
            hint = match (hint, Hint::of_word(word)) {
                (known, Hint::None) => known,
                (_, Hint::Record | Hint::Lookalike) if is_in_queues => Hint::Queue,
                (Hint::None | Hint::Jobs, new) | (Hint::Record | Hint::Lookalike, new @ Hint::Queue) => new,
                (known, Hint::Jobs | Hint::Queue) | (known @ Hint::Lookalike, Hint::Failed | Hint::Retry) => {
                    known
                }
                (_, new) => new,
            };
        });
        let hint = match (key, last) {
            (b"celery", _) | (_, b"wait" | b"prioritized") => Hint::Queue,
            (b"schedule", _) => Hint::Delayed,
            (_, b"notify") if key.starts_with(b"queues:") && !is_in_queues => Hint::Lookalike,
            (_, b"paused") if key.starts_with(b"bull:") => Hint::Queue,
            (_, b"failed") if key.starts_with(b"bull:") => Hint::Failed,
            (_, b"priority") if key.starts_with(b"bull:") => Hint::Lookalike,
            ([b'r', b'q', b':', rest @ ..], _) => match rest.split(|byte| *byte == b':').next() {
                Some(b"queue") if last == b"intermediate" => Hint::Processing,
                Some(b"scheduled") => Hint::Delayed,
                Some(word @ (b"queue" | b"failed" | b"wip")) => Hint::of_word(word),
                _ => Hint::Done,
            },
            _ => hint,
        };
        Self { hint, has_identifier }
    }

    /// Classifies the name of a key that is set with `NX`.
    pub fn of_lock(key: &[u8]) -> Self {
        let mut hint = Hint::None;
        let has_identifier = visit_words(key, |word| match (hint, Hint::of_lock_word(word)) {
            (Hint::Lookalike, _) | (_, Hint::None) | (Hint::Lease, Hint::Lock) => {}
            (_, new) => hint = new,
        });
        Self { hint, has_identifier }
    }

    /// A key without Celery's priority suffix.
    pub fn without_priority(key: &[u8]) -> &[u8] {
        let digits = key.iter().rev().take_while(|byte| byte.is_ascii_digit()).count();
        key[..key.len() - digits].strip_suffix(PRIORITY_SEPARATOR).unwrap_or(key)
    }

    /// The part of a key's rank that does not depend on time.
    pub(super) fn interest(self, is_consumed: bool) -> u32 {
        let by_name = match self.hint {
            Hint::Lookalike => return 0,
            Hint::Done | Hint::Record => 0,
            Hint::None | Hint::Active => 2 * u32::from(!self.has_identifier),
            _ => 5 - 2 * u32::from(self.has_identifier),
        };
        by_name + 2 * u32::from(is_consumed)
    }
}

/// Passes each word to `visit`, in lower case and without trailing digits. Returns whether there is an identifier.
fn visit_words(key: &[u8], mut visit: impl FnMut(&[u8])) -> bool {
    let (mut has_identifier, mut buffer) = (false, [0; 32]);
    for word in key.split(|byte| !byte.is_ascii_alphanumeric()).filter(|word| !word.is_empty()) {
        let letters = word.iter().take_while(|byte| byte.is_ascii_alphabetic()).count();
        if letters == 0 || word.len() - letters > 2 || letters > buffer.len() {
            has_identifier = true;
        } else {
            let lower = &mut buffer[..letters];
            lower.copy_from_slice(&word[..letters]);
            lower.make_ascii_lowercase();
            visit(lower);
        }
    }
    has_identifier
}
