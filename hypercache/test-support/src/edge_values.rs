//! Text that a compact encoding can store as a number or as binary, and text that only resembles it.
//!
//! No word is empty or contains white space or a semicolon.

/// Each integer within 1 of a power of two that fits in 64 bits, with both signs, ordered by magnitude.
pub fn boundary_integers() -> Vec<String> {
    let around = (0..64).flat_map(|bits| [-1, 0, 1].map(|offset| (1_i128 << bits) + offset));
    let mut numbers: Vec<i64> = around.flat_map(|it| [it, -it]).filter_map(|it| it.try_into().ok()).collect();
    numbers.sort_by_key(|number| (number.unsigned_abs(), *number));
    numbers.dedup();
    numbers.iter().map(i64::to_string).collect()
}

/// Words that change if they are parsed as a 64-bit integer and printed again, alone or after a prefix.
pub fn near_integers() -> Vec<String> {
    let words = "007 -0 +1 1e3 00 -007 - --1 1- 0x10 1.0 1. .5 0.50 -0.0 1_000 9223372036854775808 \
        -9223372036854775809 18446744073709551615 18446744073709551616 00000000000000000001 user: user:007 user:-0 \
        user:+1 user:9223372036854775808 user:18446744073709551616";
    words.split(' ').map(str::to_owned).collect()
}

/// Fractions, timestamps, and the limits of integers and of both widths of floats.
pub fn scores() -> Vec<String> {
    let words = "0 0.5 -0.25 0.1 -19.99 0.30000000000000004 1e3 1e-7 16777217 16777216.5 3.4028235e38 1790000000 \
        1790000000.123 1790000000.123456 1790000000123 1790000000123456 1790000000123456789 9007199254740993 \
        9223372036854775808 -9223372036854775808 1e300 2.2250738585072014e-308 inf -inf";
    words.split(' ').map(str::to_owned).collect()
}

/// Makes a word of a number below 100,000. No two numbers share a word, even in different forms, and none has `1`.
pub type Form = fn(u64) -> String;

/// The forms of IDs, by name.
pub const FORMS: &[(&str, Form)] = &[
    ("ids", |number| (number + 120).to_string()),
    ("widening", widening),
    ("timestamps", |number| (1_790_000_000_000 + number * 997).to_string()),
    ("decimals", |number| format!("1790000000.{number:06}")),
    ("padded", |number| format!("{number:07}")),
    ("prefixed", |number| format!("user:{number}")),
    ("uuids", uuid),
    ("upper-uuids", |number| uuid(number).to_uppercase()),
    ("near-uuids", near_uuid),
    ("hex", |number| hex(number).repeat(2)[..[16, 24, 31, 32, 40, 64][number as usize % 6]].to_owned()),
    ("cased-hex", |number| partly_uppercase(hex(number), [32, 16][number as usize % 2])),
];

fn widening(number: u64) -> String {
    let sign = if number.is_multiple_of(3) { "-" } else { "" };
    format!("{sign}{}", (1 << (20 + number * 5 % 43)) + number)
}

/// 32 digits, which are all zeros for 0.
fn hex(number: u64) -> String {
    format!("{:032x}", u128::from(number).wrapping_mul(0x9e37_79b9_7f4a_7c15_f39c_c060_5ced_c835))
}

fn uuid(number: u64) -> String {
    let digits = hex(number);
    [0..8, 8..12, 12..16, 16..20, 20..32].map(|range| &digits[range]).join("-")
}

fn near_uuid(number: u64) -> String {
    let uuid = uuid(number);
    match number % 5 {
        0 => uuid.replacen('-', "0", 1),
        1 => partly_uppercase(uuid, 18),
        2 => format!("{}g", &uuid[..35]),
        3 => uuid[..35].to_owned(),
        _ => format!("job:{uuid}"),
    }
}

fn partly_uppercase(mut word: String, length: usize) -> String {
    word[..length].make_ascii_uppercase();
    word
}
