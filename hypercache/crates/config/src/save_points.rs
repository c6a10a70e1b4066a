//! The rules of Redis's `save`.

use std::fmt;
use std::str::FromStr;
use std::time::Duration;

use crate::read::{Read, Reader};
use crate::setting::form::{Print, Printed};
use crate::yaml::Node;
use crate::{Persistence, PersistenceMode};

/// The limit of `persistence.snapshot_interval`.
const INTERVAL_SECONDS_MAX: u64 = 30 * 86_400;

/// Each rule is the seconds since the last save and the number of changes that make a save due.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct SavePoints(pub Vec<[u64; 2]>);

impl SavePoints {
    pub fn is_met(&self, age: Duration, changes: u64) -> bool {
        self.0.iter().any(|[seconds, least]| age.as_secs() >= *seconds && changes >= *least)
    }

    /// The seconds after which a single change is saved.
    fn interval(&self) -> u64 {
        self.0
            .iter()
            .filter(|[_, changes]| *changes <= 1)
            .map(|[it, _]| *it)
            .fold(INTERVAL_SECONDS_MAX, u64::min)
    }
}

impl Persistence {
    /// The value of `save`.
    pub fn save(&self) -> SavePoints {
        let (mut points, seconds) = (self.save_points.clone(), self.snapshot_interval.as_secs().max(1));
        if points.0.is_empty() || seconds < points.interval() {
            points.0.push([seconds, 1]);
        }
        if self.mode.snapshots() { points } else { SavePoints::default() }
    }

    /// Applies a value of `save`. One rule for a single change is only an interval, which every release understands.
    pub fn set_save(&mut self, points: &SavePoints) {
        let seconds = points.interval();
        self.mode = PersistenceMode::of(self.mode.logs(), !points.0.is_empty());
        // Intervals are reported in whole seconds. Setting the reported value keeps the exact interval.
        if !points.0.is_empty() && seconds != self.snapshot_interval.as_secs().max(1) {
            self.snapshot_interval = Duration::from_secs(seconds);
        }
        self.save_points = if points.0 == [[seconds, 1]] { SavePoints::default() } else { points.clone() };
    }
}

impl FromStr for SavePoints {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let numbers: Result<Vec<u64>, _> = text.split_ascii_whitespace().map(str::parse).collect();
        match numbers.as_ref().map(|numbers| numbers.as_chunks()) {
            Ok((rules, [])) if rules.iter().all(|[seconds, _]| *seconds > 0) => Ok(Self(rules.to_vec())),
            _ => Err("expected pairs of seconds and changes, or \"\"".to_owned()),
        }
    }
}

impl fmt::Display for SavePoints {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&Vec::from_iter(self.0.as_flattened().iter().map(u64::to_string)).join(" "))
    }
}

impl Read for SavePoints {
    fn read(node: &Node, path: &str, reader: &mut Reader) -> Option<Self> {
        String::read(node, path, reader)?.parse().map_err(|message| reader.refuse(node, path, message)).ok()
    }
}

impl Print for SavePoints {
    fn printed(&self) -> Printed {
        Printed::string(self)
    }
}
