//! The current values of the settings that are declared `changeable`, and of the numbers and booleans without a key.

use std::sync::LazyLock;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;

use crate::read::Read;
use crate::sections::File;
use crate::setting::Setting;
use crate::{Config, KEYLESS, Keyless};

/// Identifies a changeable setting.
#[derive(Debug, Clone, Copy)]
pub struct Slot(usize);

impl Slot {
    /// The slot of the setting at this path, or of the parameter without a key that has this name.
    ///
    /// # Panics
    /// There is no such setting. In a `const` block, that is a compile error.
    pub const fn of(key: &str) -> Self {
        let mut index = 0;
        while index < KEYLESS.len() {
            if KEYLESS[index].default.is_some() && KEYLESS[index].names[0].eq_ignore_ascii_case(key) {
                return Self(KEYED + index);
            }
            index += 1;
        }
        Self::find(File::SETTINGS, key.as_bytes(), &mut 0).expect("the key is declared `changeable`")
    }

    /// Searches depth first, and counts in `index` the changeable settings that it passes.
    const fn find(mut settings: &'static [Setting], key: &[u8], index: &mut usize) -> Option<Self> {
        while let [setting, others @ ..] = settings {
            let rest = match key.split_at_checked(setting.name.len()) {
                Some((name, rest)) if name.eq_ignore_ascii_case(setting.name.as_bytes()) => Some(rest),
                _ => None,
            };
            let inner: &[u8] = match rest {
                Some([]) if setting.is_live => return Some(Self(*index)),
                Some([b'.', inner @ ..]) => inner,
                _ if setting.is_inline => key,
                _ => &[],
            };
            if let Some(slot) = Self::find(setting.children, inner, index) {
                return Some(slot);
            }
            *index += setting.is_live as usize;
            settings = others;
        }
        None
    }
}

impl Keyless {
    /// Where [`Live`] has its value, if it is a number or a boolean.
    pub fn slot(&self) -> Option<Slot> {
        self.default.map(|_| Slot::of(self.names[0]))
    }
}

/// The values as `CONFIG` has them: a duration in its `redis_unit`, and a boolean as 0 or 1. A negative number
/// is cast, so a threshold of -1 is `u64::MAX`.
///
/// Requests read them, so they are inline, and share no cache line with a value that changes often.
#[derive(Debug)]
#[repr(align(64))]
pub struct Live([AtomicU64; KEYED + KEYLESS.len()]);

/// A search that finds nothing passes every changeable setting.
const KEYED: usize = {
    let mut count = 0;
    assert!(Slot::find(File::SETTINGS, b"", &mut count).is_none());
    count
};

impl Default for Live {
    fn default() -> Self {
        static DEFAULTS: LazyLock<Vec<u64>> = LazyLock::new(|| values(&Config::default()));
        Self(std::array::from_fn(|index| DEFAULTS[index].into()))
    }
}

impl Live {
    /// Sets every value to that of `config`.
    pub fn configure(&self, config: &Config) {
        self.0.iter().zip(values(config)).for_each(|(slot, value)| slot.store(value, Relaxed));
    }

    #[inline]
    pub fn get(&self, slot: Slot) -> u64 {
        self.0[slot.0].load(Relaxed)
    }

    pub fn set(&self, slot: Slot, value: u64) {
        self.0[slot.0].store(value, Relaxed);
    }
}

fn values(config: &Config) -> Vec<u64> {
    // Loading has normalized the entries of `cache.parameters`.
    let given = |name: &str| {
        let text = config.cache.parameters.get(name)?;
        Some(text.parse().unwrap_or(i64::from(text == "yes")).cast_unsigned())
    };
    let changeable = config.printed().leaves("").into_iter().filter(|(_, setting, _)| setting.is_live);
    let keyed = changeable.map(|(_, setting, printed)| {
        given(setting.redis_names[0]).unwrap_or(setting.to_redis(printed.number().unwrap_or(0)))
    });
    let keyless =
        KEYLESS.iter().map(|it| given(it.names[0]).unwrap_or(it.default.unwrap_or(0).cast_unsigned()));
    keyed.chain(keyless).collect()
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;
    use crate::redis_conf::values::Kind;
    use crate::setting::bound::{LONG_MAX, MILLISECOND, SECOND, Unit, time};

    #[test]
    fn a_value_starts_at_its_default_and_follows_the_configuration() {
        let (live, slot, mut config) =
            (Live::default(), const { Slot::of("search.timeout") }, Config::default());
        assert_eq!(live.get(slot), 5000);
        config.search.timeout = Duration::from_millis(750);
        live.configure(&config);
        assert_eq!(live.get(slot), 750);
        let keyless = const { Slot::of("list-max-listpack-size") };
        assert_eq!(live.get(keyless).cast_signed(), -2);
        config.cache.parameters.insert("list-max-listpack-size".to_owned(), "7".to_owned());
        live.configure(&config);
        assert_eq!(live.get(keyless), 7);
    }

    #[test]
    fn each_path_has_its_own_slot_and_the_range_is_in_the_redis_unit() {
        const LEAF: Setting = Setting::new("x", "", &[])
            .range(time(SECOND, SECOND))
            .redis(&["x"])
            .redis_unit(MILLISECOND)
            .changeable();
        const ROOT: &[Setting] = &[Setting::new("a", "", &[LEAF]), Setting::new("ab", "", &[LEAF]), LEAF];
        let slots = ["a.x", "ab.x", "x", "a", "a.xy"].map(|key| Slot::find(ROOT, key.as_bytes(), &mut 0));
        assert_eq!(slots.map(|slot| Some(slot?.0)), [Some(0), Some(1), Some(2), None, None]);
        assert!(matches!(LEAF.kind(), Kind::Integer(1000, 1000)));
    }

    #[test]
    fn a_changeable_setting_is_a_boolean_or_a_number_with_a_range_and_a_unit() {
        for (key, setting, value) in Config::default().printed().leaves("") {
            let is_complete = match setting.bound {
                Some(bound) => {
                    setting.redis_unit.is_some() == (bound.unit == Unit::Nanoseconds)
                        && setting.to_redis(bound.most) <= LONG_MAX
                }
                None => ["true", "false"].contains(&value.text()),
            };
            assert!(!setting.is_live || is_complete, "{key}");
        }
    }
}
