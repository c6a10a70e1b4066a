//! `bit`: 32-bit operations with the semantics of Lua BitOp.

use mlua::{Lua, Result, Table};

use crate::arguments::Arguments;
use crate::library::add;

/// 2^52 + 2^51. Adding it to a number rounds the number and leaves its low 32 bits in the low bits of the
/// mantissa.
const SHIFT: f64 = 6_755_399_441_055_744.0;

/// Builds the `bit` table.
pub fn open(lua: &Lua) -> Result<Table> {
    let table = lua.create_table()?;
    unary(lua, &table, "tobit", |bits| bits)?;
    unary(lua, &table, "bnot", |bits| !bits)?;
    unary(lua, &table, "bswap", u32::swap_bytes)?;
    folded(lua, &table, "band", |left, right| left & right)?;
    folded(lua, &table, "bor", |left, right| left | right)?;
    folded(lua, &table, "bxor", |left, right| left ^ right)?;
    shift(lua, &table, "lshift", |bits, by| bits << by)?;
    shift(lua, &table, "rshift", |bits, by| bits >> by)?;
    shift(lua, &table, "arshift", |bits, by| (bits.cast_signed() >> by).cast_unsigned())?;
    shift(lua, &table, "rol", u32::rotate_left)?;
    shift(lua, &table, "ror", u32::rotate_right)?;
    add(lua, &table, "tohex", tohex)?;
    Ok(table)
}

fn bits(args: &Arguments<'_, '_>, index: usize) -> Result<u32> {
    Ok((args.number(index)? + SHIFT).to_bits() as u32)
}

fn give(args: &mut Arguments<'_, '_>, bits: u32) -> Result<()> {
    args.stack.push_number(f64::from(bits.cast_signed()))
}

fn unary(lua: &Lua, table: &Table, name: &'static str, operation: fn(u32) -> u32) -> Result<()> {
    add(lua, table, name, move |args| give(args, operation(bits(args, 0)?)))
}

fn folded(lua: &Lua, table: &Table, name: &'static str, operation: fn(u32, u32) -> u32) -> Result<()> {
    add(lua, table, name, move |args| {
        let fold = |all, index| bits(args, index).map(|next| operation(all, next));
        let all = (1..args.len()).try_fold(bits(args, 0)?, fold)?;
        give(args, all)
    })
}

fn shift(lua: &Lua, table: &Table, name: &'static str, operation: fn(u32, u32) -> u32) -> Result<()> {
    add(lua, table, name, move |args| give(args, operation(bits(args, 0)?, bits(args, 1)? & 31)))
}

fn tohex(args: &mut Arguments<'_, '_>) -> Result<()> {
    let value = bits(args, 0)?;
    let wanted = if args.len() > 1 { bits(args, 1)?.cast_signed() } else { 8 };
    let digits = wanted.unsigned_abs().min(8) as usize;
    let text = if wanted < 0 { format!("{value:08X}") } else { format!("{value:08x}") };
    args.stack.push_string(&text[8 - digits..])
}

#[cfg(test)]
mod tests {
    use crate::test_bench::evaluate;

    #[test]
    fn operations_match_bitop() {
        for (script, result) in [
            ("bit.tobit(0xffffffff)", "-1"),
            ("bit.tobit(2^40 + 5)", "5"),
            ("bit.tobit(1.6)", "2"),
            ("bit.bnot(0)", "-1"),
            ("bit.band(0x12345678, 0xff)", "120"),
            ("bit.bor(1, 2, 4, '8')", "15"),
            ("bit.bxor(0xa5a5f0f0, 0xaa55ff00)", "267390960"),
            ("bit.lshift(1, 31)", "-2147483648"),
            ("bit.lshift(1, 32)", "1"),
            ("bit.rshift(-256, 8)", "16777215"),
            ("bit.arshift(-256, 8)", "-1"),
            ("bit.rol(0x12345678, 12)", "1164411171"),
            ("bit.ror(0x12345678, 12)", "1736516421"),
            ("bit.bswap(0x12345678)", "2018915346"),
            ("bit.tohex(1)", "00000001"),
            ("bit.tohex(-1, -4)", "FFFF"),
            ("bit.tohex(255, -2147483648)", "000000FF"),
        ] {
            assert_eq!(evaluate(&format!("return tostring({script})")), result, "{script}");
        }
    }

    #[test]
    fn non_numeric_arguments_are_rejected() {
        assert_eq!(
            evaluate("bit.band('x')"),
            "-user_script:1: bad argument #1 to 'band' (number expected, got string)"
        );
        assert_eq!(
            evaluate("bit.lshift(1)"),
            "-user_script:1: bad argument #2 to 'lshift' (number expected, got no value)"
        );
    }
}
