//! Judges from its words whether a pattern may name a person or contain a secret.

use std::collections::HashSet;
use std::sync::LazyLock;

/// Words that describe data. They name nobody, wherever they appear. Plurals are implied.
const COMMON: &str = "access account action active activity address admin agent alert all analytics api app \
    application archive article asset attempt attribute audit auth author availability avatar backlog badge balance \
    banner basket batch billing blacklist block blocked blocklist blog body book booking bookmark brand bucket bulk \
    bull bullmq by cache cached campaign cart catalog catalogue category celery channel chat check checkout city \
    class click client cms code collection com comment company completed config connection consumer contact content \
    context contrib conversation count counter country coupon created credit critical cron csrf currency current \
    customer daily dashboard data database day db dead deal decorator default delayed deleted delivery denylist \
    detail dev device digest discount django dlq doc document done download draft edit email employee entity entry \
    error event expiration expire expiry export failed failure favorite feature feed field file filter flag flash \
    follower following for form fragment friend front fulfillment game geo get global graphql group guest hash \
    header health high history hit home host hot hour hourly html http id idempotency idx image import inbox index \
    info inventory invoice io ip item job json jwt key kombu laravel last latest layout leaderboard level like limit \
    limiter line link list live local locale location lock log login lookup low mail mailbox mailer main map marker \
    media member menu message meta metadata metric minute model monthly name net new news node nonce note \
    notification notify oauth object offer online open order org otp outbox owner page parcel partial password \
    paused payload payment pending permission person photo player plan point policy popular position post pref \
    preference presence preview price pricing prioritized priority private process processed processing prod product \
    production profile project promo promotion public push query queue quota rails rank ranking rate ratelimit \
    rating read receipt recent recommendation record redis refresh refund region related render repeat reply report \
    request reservation reserved reset resource response resque result retry review revoked role room route rq sale \
    schedule scheduled score search secret seen seller send service sess session set setting shard shared shipment \
    shipping shop show sidekiq site sk sku slug sms snapshot spring staging stalled stat state status stock storage \
    store storefront stream subscription summary sync system table tag task team temp template tenant test thread \
    throttle thumbnail ticket time timeline tmp token top topic total tracking transaction trending type unacked \
    unread update updated upload url usage user username uuid value variant verify version video view visit visitor \
    wait waiting wallet warehouse web webhook weekly widget wishlist worker";

/// The next word is probably a person or a secret, unless it is `COMMON`.
const PERSONAL: &str = "account apikey auth author avatar basket bearer buyer by cart chat contact customer email \
    employee feed follower following for friend inbox key login mailbox member name nonce notification otp owner \
    password patient person player presence profile reset secret seller sess session student timeline token user \
    username wishlist";

/// Frequent given names and surnames that are not also ordinary words.
const NAMES: &str = "aaron abdul ada adam adrian ahmed aisha alan albert alejandro alex alexander alexandra ali \
    alice amanda amir amit amy ana anderson andrea andreas andrew angela ann anna anne anthony antonio arjun arthur \
    ashley barbara ben benjamin betty bob brandon brenda brian bruno carl carlos carmen carol caroline catherine \
    charles charlie charlotte chen chloe chris christian christina christine christopher claire clara claudia \
    cynthia dan daniel daniela dave david davis deborah dennis diana diego dmitri doe donald donna dorothy douglas \
    dylan edward elena elizabeth ella emily emma eric erik erin ethan eva eve fatima felix fernando francesco \
    francisco frank fred gabriel garcia gary george giulia giuseppe gonzalez greg gregory hannah hans harry hassan \
    heather heidi helen henry hernandez hiroshi hugo ian ibrahim igor isabel isabella ivan jack jacob james jan jane \
    janet jason javier jean jeff jeffrey jennifer jeremy jerry jessica jim joao joe johanna john johnson jonas \
    jonathan jones jorge jose joseph josh joshua juan judy julia julie justin karen karl kate katherine keith kelly \
    ken kenneth kevin kim kimberly kumar kyle larry lars laura lauren lee lena leo liam linda lisa liu lopez louis \
    luca lucas lucia lucy luis lukas luke mallory manuel marco margaret maria marie mario marta martin martinez mary \
    matt matthew megan mehmet mei melissa mia michael michelle miguel mike miller mohamed mohammed muhammad muller \
    nancy natalia nathan nguyen nicholas nick nicole nina noah olga oliver olivia omar oscar pablo patel patricia \
    patrick paul paula pedro peggy peter philip pierre priya rachel rahul raj raymond rebecca ricardo richard robert \
    roberto rodriguez roger ronald ruth ryan sam samantha samuel sandra sara sarah schmidt scott sean sebastian \
    sergey sharon silva simon singh smith sofia sophia sophie stefan stephanie stephen steve steven susan tanaka \
    taylor thomas tim timothy tom tony tyler victor victoria vincent vladimir walter wang wei william williams \
    wilson yuki yusuf zhang zoe";

/// The endings of abstract nouns, which count as `COMMON`.
const NOUN_ENDINGS: [&str; 6] = ["tion", "tions", "ments", "ences", "ings", "ities"];
/// A longer word is a token.
const WORD_LETTERS_MAX: usize = 20;
/// A word with more consonants in a row is a token.
const CONSONANTS_MAX: usize = 5;
/// A word with more digits is an identifier.
const DIGITS_MAX: usize = 2;
/// A longer pattern is not examined.
const PATTERN_BYTES_MAX: usize = 256;
/// `outline` examines this many bytes of a key, and keeps this many segments.
const OUTLINE_BYTES_MAX: usize = 128;
const OUTLINE_SEGMENTS_MAX: usize = 6;

type Words = LazyLock<HashSet<&'static str>>;

static COMMON_WORDS: Words = LazyLock::new(|| COMMON.split(' ').collect());
static PERSONAL_WORDS: Words = LazyLock::new(|| PERSONAL.split(' ').collect());
static NAME_WORDS: Words = LazyLock::new(|| NAMES.split(' ').collect());

/// Whether a list has a word in lower case, or its singular.
fn has(list: &Words, word: &str) -> bool {
    let without = |ending| word.strip_suffix(ending);
    [Some(word), without("s"), without("es")].into_iter().flatten().any(|it| list.contains(it))
        || without("ies").is_some_and(|stem| list.contains(&*format!("{stem}y")))
}

/// Such as `v2`.
fn is_version(word: &str) -> bool {
    matches!(word.as_bytes(), [b'v', b'0'..=b'9'] | [b'v', b'0'..=b'9', b'0'..=b'9'])
}

fn is_common(word: &str) -> bool {
    has(&COMMON_WORDS, word) || is_version(word)
}

fn describes_data(word: &str) -> bool {
    is_common(word) || NOUN_ENDINGS.iter().any(|ending| word.ends_with(ending))
}

/// Splits letters and digits at their capitals, as in `orderItems`. The words are in lower case.
fn split_camel_case(run: &str) -> Vec<String> {
    let (mut words, mut follows_capital) = (Vec::<String>::new(), false);
    for letter in run.chars() {
        match words.last_mut().filter(|_| follows_capital || !letter.is_uppercase()) {
            Some(word) => word.extend(letter.to_lowercase()),
            None => words.push(letter.to_lowercase().collect()),
        }
        follows_capital = letter.is_uppercase();
    }
    words
}

fn words(text: &str) -> impl Iterator<Item = String> {
    text.split(|it: char| !it.is_alphanumeric()).flat_map(split_camel_case)
}

/// Whether a run of letters and digits looks random.
fn is_token(run: &str) -> bool {
    let words = split_camel_case(run);
    let is_unreadable = |word: &String| {
        let mut consonants = word.split(|it: char| !it.is_ascii_alphabetic() || "aeiouy".contains(it));
        word.chars().count() > WORD_LETTERS_MAX || consonants.any(|it| it.len() > CONSONANTS_MAX)
    };
    let unknown = || words.iter().filter(|word| !is_common(word));
    let changes_case_often = unknown().filter(|word| word.len() <= 3).count() >= 3;
    run.starts_with("eyJ")
        || run.chars().filter(|it| it.is_numeric()).count() > DIGITS_MAX
        || changes_case_often
        || unknown().any(is_unreadable)
}

/// Whether a segment looks like `first.last`.
fn is_full_name(segment: &str) -> bool {
    let parts = segment.split('.').filter(|part| part.starts_with(char::is_alphabetic));
    parts.count() >= 2 && !words(segment).any(|word| describes_data(&word))
}

/// Whether a pattern or a queue's name may contain a person's name, an e-mail address or a token.
pub fn may_be_private(pattern: &str) -> bool {
    if pattern.len() > PATTERN_BYTES_MAX || pattern.contains('@') || pattern.contains("%40") {
        return true;
    }
    let is_named = |literal: &str| {
        let mut follows_personal = false;
        words(literal).any(|word| {
            let word = if is_version(&word) { &word } else { word.trim_end_matches(char::is_numeric) };
            let is_suspect = NAME_WORDS.contains(word) || follows_personal && !describes_data(word);
            // In `login:failures:ada`, the person is still to come.
            follows_personal |= has(&PERSONAL_WORDS, word);
            is_suspect
        })
    };
    pattern.split('*').any(is_named)
        || pattern.split([':', '/']).any(is_full_name)
        || pattern.split(|it: char| !it.is_alphanumeric()).any(is_token)
}

/// Whether a `*` stands for an identifier. The version that Django puts in front of every key is none.
pub(super) fn stands_for_many(pattern: &str) -> bool {
    pattern.strip_prefix(":*:").unwrap_or(pattern).contains('*')
}

/// A pattern for one key, without any knowledge of the other keys. It keeps only the segments that consist of `COMMON`
/// words, and so reveals no other text. None if no such segment exists.
pub(super) fn outline(key: &[u8]) -> Option<String> {
    let is_kept = |segment: &&str| {
        segment.bytes().all(|it| it.is_ascii_alphanumeric() || b"_-.".contains(&it))
            && words(segment).all(|word| is_common(&word))
    };
    let text = String::from_utf8_lossy(&key[..key.len().min(OUTLINE_BYTES_MAX)]);
    let mut segments: Vec<_> = text.split(':').map(|it| Some(it).filter(is_kept).unwrap_or("*")).collect();
    let is_queue = matches!(segments[0], "queue" | "queues" | "bull" | "celery");
    let is_cut = key.len() > OUTLINE_BYTES_MAX || segments.len() > OUTLINE_SEGMENTS_MAX;
    segments.truncate(OUTLINE_SEGMENTS_MAX);
    if is_cut || !is_queue && !stands_for_many(&segments.join(":")) {
        *segments.last_mut()? = "*";
    }
    segments.dedup_by(|next, previous| (*next, *previous) == ("*", "*"));
    Some(segments.join(":")).filter(|it| it.contains(char::is_alphabetic))
}
