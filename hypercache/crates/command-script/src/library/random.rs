//! Redis's `math.random` and `math.randomseed`: a seed yields the same numbers on every machine.

use std::sync::Arc;

use mlua::{Lua, Result, Table};
use parking_lot::Mutex;

use crate::arguments::Arguments;
use crate::library::add;

/// The linear congruential generator of `drand48`: 48 bits, constants from POSIX.
const FACTOR: u64 = 0x5_deec_e66d;
const ADDEND: u64 = 0xb;
const MASK: u64 = (1 << 48) - 1;
/// The state of an unseeded generator.
const INITIAL: u64 = 0x1234_abcd_330e;
/// The low 16 bits of the state after seeding.
const SEED_LOW: u64 = 0x330e;
/// The largest value that `draw` returns.
const DRAWN_MAX: u32 = i32::MAX as u32;

struct Generator(u64);

impl Generator {
    fn seeded(seed: i32) -> Self {
        Self(u64::from(seed.cast_unsigned()) << 16 | SEED_LOW)
    }

    /// Returns 31 random bits.
    fn draw(&mut self) -> u32 {
        self.0 = self.0.wrapping_mul(FACTOR).wrapping_add(ADDEND) & MASK;
        (self.0 >> 17) as u32
    }

    /// Returns a number in `[0, 1)`.
    fn fraction(&mut self) -> f64 {
        f64::from(self.draw() % DRAWN_MAX) / f64::from(DRAWN_MAX)
    }
}

/// Replaces `random` and `randomseed` in the `math` table.
pub fn replace(lua: &Lua, math: &Table) -> Result<()> {
    let generator = Arc::new(Mutex::new(Generator(INITIAL)));
    let seeding = Arc::clone(&generator);
    add(lua, math, "random", move |args| {
        let drawn = random(args, generator.lock().fraction())?;
        args.stack.push_number(drawn)
    })?;
    add(lua, math, "randomseed", move |args| {
        *seeding.lock() = Generator::seeded(args.integer(0)? as i32);
        Ok(())
    })
}

fn random(args: &Arguments<'_, '_>, fraction: f64) -> Result<f64> {
    let bound = |index| args.integer(index).map(|bound| f64::from(bound as i32));
    let (low, high, last) = match args.len() {
        0 => return Ok(fraction),
        1 => (1.0, bound(0)?, 0),
        2 => (bound(0)?, bound(1)?, 1),
        _ => return Err(args.fail("wrong number of arguments")),
    };
    if low > high {
        return Err(args.refuse(last, "interval is empty"));
    }
    Ok((fraction * (high - low + 1.0)).floor() + low)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::test_bench::evaluate;

    #[test]
    fn the_generator_matches_drand48() {
        // The C library's first results of `lrand48` after `srand48(0)`.
        let mut generator = Generator::seeded(0);
        assert_eq!(
            [generator.draw(), generator.draw(), generator.draw()],
            [366_850_414, 1_610_402_240, 206_956_554]
        );
    }

    #[test]
    fn the_same_seed_yields_the_same_numbers() {
        let drawn = |seed| evaluate(&format!("math.randomseed({seed}) return tostring(math.random())"));
        assert_eq!(drawn(10), drawn(10));
        assert_ne!(drawn(10), drawn(20));
    }

    #[test]
    fn numbers_stay_within_their_bounds() {
        let all = "for i = 1, 1000 do local n = math.random(3, 5) if n < 3 or n > 5 or n % 1 ~= 0 then return 'no' end \
                   n = math.random(2) if n < 1 or n > 2 then return 'no' end end return 'yes'";
        assert_eq!(evaluate(all), "yes");
        assert_eq!(
            evaluate("math.random(0)"),
            "-user_script:1: bad argument #1 to 'random' (interval is empty)"
        );
        assert_eq!(
            evaluate("math.random(3, 2)"),
            "-user_script:1: bad argument #2 to 'random' (interval is empty)"
        );
        assert_eq!(evaluate("math.random(1, 2, 3)"), "-user_script:1: wrong number of arguments");
    }
}
