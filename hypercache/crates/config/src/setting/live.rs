//! The current values of the settings that are declared `changeable`.

use std::sync::LazyLock;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;

use crate::Config;
use crate::read::Read;
use crate::sections::File;
use crate::setting::Setting;

/// Identifies a changeable setting.
#[derive(Debug, Clone, Copy)]
pub struct Slot(usize);

impl Slot {
    /// The slot of the setting at this path.
    ///
    /// # Panics
    /// No changeable setting has the path. In a `const` block, that is a compile error.
    pub const fn of(key: &str) -> Self {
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

/// The values as `CONFIG` has them: a duration in its `redis_unit`, and a boolean as 0 or 1. A threshold of -1
/// is `u64::MAX`.
///
/// Requests read them, so they are inline, and share no cache line with a value that changes often.
#[derive(Debug)]
#[repr(align(64))]
pub struct Live([AtomicU64; SLOTS]);

/// A search that finds nothing passes every changeable setting.
const SLOTS: usize = {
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
    let changeable = config.printed().leaves("").into_iter().filter(|(_, setting, _)| setting.is_live);
    changeable.map(|(_, setting, printed)| setting.to_redis(printed.number().unwrap_or(0))).collect()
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
