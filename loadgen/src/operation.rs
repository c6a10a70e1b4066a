//! The kinds of request, and their weighted mix.

use std::fmt;
use std::str::FromStr;

use hypercache_base::named_enum;
use rand::{Rng, RngExt};

named_enum! {
    /// `--mix` uses the names in lower case.
    #[derive(PartialOrd, Ord)]
    #[repr(u8)]
    pub enum Operation as name {
        Get = "GET",
        /// Sets a TTL if the workload has one.
        Set = "SET",
        Setex = "SETEX",
        Getex = "GETEX",
        Del = "DEL",
        Exists = "EXISTS",
        Expire = "EXPIRE",
        Ttl = "TTL",
        Incr = "INCR",
        Append = "APPEND",
        Mget = "MGET",
        Mset = "MSET",
        /// Continues a scan of the keyspace.
        Scan = "SCAN",
        Ping = "PING",
        /// Pops from a queue, blocking briefly if it is empty.
        Blpop = "BLPOP",
        Rpush = "RPUSH",
        /// Trims a queue to its latest items, to bound its length.
        Ltrim = "LTRIM",
        Zincrby = "ZINCRBY",
        Zrevrange = "ZREVRANGE",
        Zrevrank = "ZREVRANK",
        /// Publishes to the channel of the phase's subscribers.
        Publish = "PUBLISH",
        /// Runs a short script.
        Eval = "EVAL",
        /// Runs a script that is slow enough for the slow log.
        Slow = "SLOW",
        /// Writes a hash with a response and the vector of its question.
        Answer = "ANSWER",
        /// Searches for the answer whose vector is nearest to that of a rephrased question.
        Knn = "KNN",
        /// A deliberate error: a list command on a string.
        WrongType = "WRONGTYPE",
        /// A deliberate error: `INCR` of a non-numeric string.
        NotInteger = "NOTINTEGER",
        /// A deliberate error: an unknown command.
        Unknown = "UNKNOWN",
        /// A deliberate error: missing arguments.
        Arity = "ARITY",
        /// A deliberate error: `EVALSHA` of an unknown script.
        NoScript = "NOSCRIPT",
        /// A deliberate error: `AUTH` as an unknown user.
        WrongPass = "WRONGPASS",
        /// Any other recorded command.
        Other = "OTHER",
    }
}

impl Operation {
    /// The operation that a recorded command is counted as.
    pub fn of_command(name: &[u8]) -> Self {
        let matches = |operation: &Self| {
            operation.is_a_command() && operation.name().as_bytes().eq_ignore_ascii_case(name)
        };
        Self::ALL.into_iter().find(matches).unwrap_or(Self::Other)
    }

    /// Whether the operation is named after the command that it sends.
    const fn is_a_command(self) -> bool {
        !self.expects_error() && !matches!(self, Self::Slow | Self::Answer | Self::Knn | Self::Other)
    }

    /// Position in [`Self::ALL`].
    pub const fn index(self) -> usize {
        self as usize
    }

    pub const fn expects_error(self) -> bool {
        matches!(
            self,
            Self::WrongType
                | Self::NotInteger
                | Self::Unknown
                | Self::Arity
                | Self::NoScript
                | Self::WrongPass
        )
    }

    /// The position of the argument that routes the command in a cluster. `None` if any node can run it.
    pub const fn key_position(self) -> Option<usize> {
        match self {
            Self::Scan
            | Self::Ping
            | Self::Publish
            | Self::Slow
            | Self::Knn
            | Self::Unknown
            | Self::Arity
            | Self::NoScript
            | Self::WrongPass => None,
            Self::Eval => Some(3),
            _ => Some(1),
        }
    }

    /// Whether the HTTP API supports it.
    pub const fn over_http(self) -> bool {
        matches!(self, Self::Get | Self::Set | Self::Del | Self::Mget | Self::Mset)
    }
}

/// Operations and the weight of each.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Mix {
    weights: Vec<(Operation, u32)>,
    total: u32,
}

impl Mix {
    pub fn pick(&self, rng: &mut impl Rng) -> Operation {
        let mut left = rng.random_range(0..self.total);
        for &(operation, weight) in &self.weights {
            if left < weight {
                return operation;
            }
            left -= weight;
        }
        self.weights[0].0
    }

    /// Removes some operations. Returns `None` if none remain.
    pub fn without(&self, skipped: impl Fn(Operation) -> bool) -> Option<Self> {
        let weights: Vec<_> =
            self.weights.iter().copied().filter(|(operation, _)| !skipped(*operation)).collect();
        let total = weights.iter().map(|(_, weight)| weight).sum();
        (total > 0).then_some(Self { weights, total })
    }

    pub fn operations(&self) -> impl Iterator<Item = Operation> + '_ {
        self.weights.iter().map(|(operation, _)| *operation)
    }
}

impl FromStr for Mix {
    type Err = String;

    /// Parses `get=80,set=20`. The default weight is 1.
    fn from_str(text: &str) -> Result<Self, String> {
        let mut weights: Vec<(Operation, u32)> = Vec::new();
        for part in text.split(',').map(str::trim).filter(|part| !part.is_empty()) {
            let (name, weight) = part.split_once('=').unwrap_or((part, "1"));
            let operation = selectable()
                .find(|operation| operation.name().eq_ignore_ascii_case(name.trim()))
                .ok_or_else(|| format!("unknown operation `{name}`; use {}", known()))?;
            let weight: u32 = weight
                .trim()
                .parse()
                .ok()
                .filter(|weight| *weight <= 1_000_000)
                .ok_or_else(|| format!("the weight of `{name}` must be an integer from 0 to 1000000"))?;
            if weights.iter().any(|(seen, _)| *seen == operation) {
                return Err(format!("`{name}` is specified more than once"));
            }
            if weight > 0 {
                weights.push((operation, weight));
            }
        }
        let total = weights.iter().map(|(_, weight)| weight).sum();
        if total == 0 {
            return Err("at least one operation needs a weight above 0, such as get=80,set=20".to_owned());
        }
        Ok(Self { weights, total })
    }
}

impl fmt::Display for Mix {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (position, (operation, weight)) in self.weights.iter().enumerate() {
            let comma = if position == 0 { "" } else { "," };
            write!(f, "{comma}{}={weight}", operation.name().to_ascii_lowercase())?;
        }
        Ok(())
    }
}

/// The operations that a mix may name.
fn selectable() -> impl Iterator<Item = Operation> {
    Operation::ALL.into_iter().filter(|operation| *operation != Operation::Other)
}

fn known() -> String {
    selectable().map(|operation| operation.name().to_ascii_lowercase()).collect::<Vec<_>>().join(", ")
}

#[cfg(test)]
mod tests {
    use rand::SeedableRng;
    use rand::rngs::SmallRng;

    use super::*;

    #[test]
    fn discriminants_match_positions() {
        for (position, operation) in Operation::ALL.into_iter().enumerate() {
            assert_eq!(operation.index(), position);
        }
    }

    #[test]
    fn recorded_commands_are_counted_by_name() {
        assert_eq!(Operation::of_command(b"zIncrBy"), Operation::Zincrby);
        for name in ["HSET", "SLOW", "OTHER", "WRONGTYPE"] {
            assert_eq!(Operation::of_command(name.as_bytes()), Operation::Other, "{name}");
        }
    }

    #[test]
    fn operations_are_picked_by_weight() {
        let mix: Mix = "get=80, set=15,del=5,ping=0".parse().unwrap();
        let mut rng = SmallRng::seed_from_u64(7);
        let mut counts = [0_u32; Operation::ALL.len()];
        for _ in 0..100_000 {
            counts[mix.pick(&mut rng).index()] += 1;
        }
        assert!((79_000..81_000).contains(&counts[Operation::Get.index()]));
        assert!((14_000..16_000).contains(&counts[Operation::Set.index()]));
        assert_eq!(counts[Operation::Ping.index()], 0);
        assert_eq!(mix.to_string(), "get=80,set=15,del=5");
    }

    #[test]
    fn invalid_mixes_get_helpful_errors() {
        for (text, expected) in [
            ("got=1", "use get, set"),
            ("other=1", "unknown operation"),
            ("get=x", "an integer"),
            ("get=1,get=2", "more than once"),
            ("", "at least one"),
            ("get=0", "at least one"),
        ] {
            let error = text.parse::<Mix>().unwrap_err();
            assert!(error.contains(expected), "{text}: {error}");
        }
    }
}
