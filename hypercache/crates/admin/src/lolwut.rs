//! `LOLWUT`.

use std::f64::consts::TAU;

use hypercache_command::Flow;
use hypercache_command::spec::{Flags, Spec};
use hypercache_command_engine::version::VERSION;
use hypercache_resp::{Args, Cursor, ReplyWriter};

use crate::{Context, Handler, Outcome};

pub const COMMANDS: &[Spec] = &[Spec::node("LOLWUT", -1, &Handler::new(lolwut))
    .with(Flags::HTTP)
    .without(Flags::LOADING.and(Flags::STALE))
    .with(Flags::READONLY.and(Flags::FAST))
    .doc("5.0.0", "Displays computer art and the server's version.", "[VERSION version]", "O(1)")];

/// `LOLWUT`: draws a rose curve, whose petals depend on `VERSION`, and prints the server version.
fn lolwut(cx: &mut Context<'_>, args: Args<'_>, reply: &mut ReplyWriter) -> Outcome {
    let mut cursor = Cursor::at(args, 1);
    let mut petals = PETALS_DEFAULT;
    if cursor.word("VERSION") {
        petals = cursor.integer()?.clamp(1, PETALS_MAX);
    }
    cursor.end()?;
    let redis_version = cx.node.config.node.redis_version;
    let mut text = rose(petals);
    text.push_str(&format!("\nHyperCache ver. {VERSION} (Redis ver. {redis_version} compatible)\n"));
    reply.verbatim("txt", &text);
    Ok(Flow::Continue)
}

const PETALS_DEFAULT: i64 = 5;
const PETALS_MAX: i64 = 9;
/// The width in characters. A Braille character is two dots wide and four high.
const COLUMNS: usize = 36;
const ROWS: usize = 18;
/// Enough points to draw the curve without gaps.
const POINTS: u32 = 4000;

/// The curve `r = cos(k φ)`, drawn in Braille dots.
fn rose(k: i64) -> String {
    let mut cells = [[0_u8; COLUMNS]; ROWS];
    let (width, height) = (2 * COLUMNS - 1, 4 * ROWS - 1);
    for point in 0..POINTS {
        let angle = TAU * f64::from(point) / f64::from(POINTS);
        let radius = (k as f64 * angle).cos();
        // The factor is in 0..=1, so the position is inside the picture.
        let place = |along: f64, size: usize| ((1.0 + radius * along) / 2.0 * size as f64).round() as usize;
        let (x, y) = (place(angle.cos(), width), place(angle.sin(), height));
        cells[y / 4][x / 2] |= DOTS[y % 4][x % 2];
    }
    let mut picture = String::new();
    for row in cells {
        let line: String =
            row.into_iter().map(|dots| char::from_u32(0x2800 + u32::from(dots)).unwrap_or(' ')).collect();
        picture.push_str(line.trim_end_matches('\u{2800}'));
        picture.push('\n');
    }
    picture
}

/// Bits of a Braille character's dots, by row and column.
const DOTS: [[u8; 2]; 4] = [[0x01, 0x08], [0x02, 0x10], [0x04, 0x20], [0x40, 0x80]];

#[cfg(test)]
mod tests {
    use hypercache_resp::Protocol;

    use super::*;
    use crate::fixture::Fixture;

    #[test]
    fn lolwut_ends_with_the_versions() {
        let mut fixture = Fixture::new();
        let end = format!("\n\nHyperCache ver. {VERSION} (Redis ver. 8.8.0 compatible)\n");
        assert!(fixture.text("LOLWUT").ends_with(&end));
        assert!(fixture.text("LOLWUT VERSION 99999").ends_with(&end));
        assert_ne!(fixture.text("LOLWUT VERSION 3"), fixture.text("LOLWUT VERSION 4"));
        assert_eq!(fixture.raw("LOLWUT VERSION x"), "-ERR value is not an integer or out of range\r\n");
        assert_eq!(fixture.raw("LOLWUT 5"), "-ERR syntax error\r\n");
        fixture.protocol(Protocol::Resp3);
        assert!(fixture.raw("LOLWUT").starts_with('='));
    }
}
