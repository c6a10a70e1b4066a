//! Draws a schedule, and derives what the configuration guarantees under it.

use std::fmt;
use std::ops::{Range, RangeFrom};
use std::time::Duration;

use crate::operations::{Effect, OPERATIONS, Operation, Trait};
use crate::options::number;
use crate::random::Random;
use crate::shape::{Shape, Size};

/// A node's role when the schedule begins. `replica` and `other` do not lead the default store's first partition,
/// and `replica` is not the Raft leader either.
pub const ROLES: [&str; 4] = ["leader", "replica", "other", "raft"];

/// Each of these seeds begins with a wrong clock or an operator's mistake.
const MISTAKE_SEEDS: Range<u64> = 1000..2000;
/// Each of these seeds has a store with a budget, on nodes that the other stores overfill.
const BUDGET_SEEDS: RangeFrom<u64> = 2000..;

pub struct Step {
    pub operation: &'static Operation,
    /// An index into `ROLES`.
    pub role: usize,
    pub start: Duration,
    /// The least time that a fault lasts.
    pub duration: Duration,
}

impl Step {
    /// All steps start within a second and faults last longer, so they overlap.
    fn draw(random: &mut Random, operation: &'static Operation) -> Self {
        Self {
            operation,
            role: random.pick(&[0, 0, 0, 1, 1, 2, 3]),
            start: Duration::from_millis(50 * random.below(17)),
            duration: Duration::from_millis(random.pick(&[1000, 1500, 2000, 2500])),
        }
    }

    fn parse(random: &mut Random, text: &str) -> Result<Self, String> {
        let split = |text, mark| str::split_once(text, mark).map_or((text, None), |(a, b)| (a, Some(b)));
        let (text, duration) = split(text, '+');
        let (text, start) = split(text, '@');
        let (name, role) = split(text, ':');
        let operation = OPERATIONS.iter().find(|operation| operation.name == name);
        let mut step = Self::draw(random, operation.ok_or(format!("unknown operation {name}"))?);
        if let Some(role) = role {
            step.role =
                ROLES.iter().position(|known| *known == role).ok_or(format!("unknown role {role}"))?;
        }
        for (field, text) in [(&mut step.start, start), (&mut step.duration, duration)] {
            if let Some(text) = text {
                *field = Duration::from_millis(number(text)?);
            }
        }
        Ok(step)
    }
}

impl fmt::Display for Step {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (start, duration) = (self.start.as_millis(), self.duration.as_millis());
        write!(formatter, "{}:{}@{start}+{duration}", self.operation.name, ROLES[self.role])
    }
}

/// Each operation as often as its weight says.
fn weighted(weight: fn(&Operation) -> usize) -> Vec<&'static Operation> {
    OPERATIONS.iter().flat_map(|operation| std::iter::repeat_n(operation, weight(operation))).collect()
}

pub struct Scenario {
    pub seed: u64,
    pub shape: Shape,
    pub steps: Vec<Step>,
}

impl Scenario {
    /// Draws whatever `shape` and `operations` leave open.
    pub fn draw(seed: u64, size: Size, shape: &str, operations: &str) -> Result<Self, String> {
        let mut random = Random(seed);
        let has_mistake = operations.is_empty() && MISTAKE_SEEDS.contains(&seed);
        let mistake = has_mistake.then(|| random.pick(&weighted(|operation| operation.mistake_weight)));
        for _ in 0..2000 {
            let mut shape = Shape::draw(&mut random, size, shape)?;
            if operations.is_empty() && BUDGET_SEEDS.contains(&seed) {
                shape.has_budget = true;
            }
            let mut scenario = Self { seed, shape, steps: Vec::new() };
            if operations.is_empty() {
                scenario.steps.extend(mistake.map(|mistake| Step::draw(&mut random, mistake)));
                if !scenario.is_valid() {
                    continue;
                }
                scenario.draw_steps(&mut random);
            } else {
                let steps = operations.split(',').map(|text| Step::parse(&mut random, text));
                scenario.steps = steps.collect::<Result<_, _>>()?;
            }
            if scenario.is_valid() {
                // The `indexes` operation is compatible with the other operations, so it is added instead of replacing
                // one.
                if operations.is_empty() && !scenario.has(Trait::RunsAlone) && random.pick(&[false, true]) {
                    scenario.steps.push(Step::parse(&mut random, "indexes:leader@0+3000")?);
                }
                scenario.steps.sort_by_key(|step| step.start);
                return Ok(scenario);
            }
        }
        let operations = mistake.map_or(operations, |mistake| mistake.name);
        Err(format!("the operations {operations} conflict with each other or with the shape"))
    }

    fn draw_steps(&mut self, random: &mut Random) {
        let weighted = weighted(|operation| operation.weight);
        let count = random.pick(&[2, 3]);
        while self.steps.len() < count && !self.has(Trait::RunsAlone) {
            let operation = random.pick(&weighted);
            self.steps.push(Step::draw(random, operation));
            if !self.is_valid() {
                self.steps.pop();
            }
        }
    }

    fn is_valid(&self) -> bool {
        let exclusive = [
            Trait::Erases,
            Trait::RemovesMember,
            Trait::Migrates,
            Trait::Upgrades,
            Trait::Searches,
            Trait::ChangesColdKeys,
        ];
        self.operations().all(|operation| (operation.applies)(self))
            && exclusive.into_iter().all(|wanted| self.count(|operation| operation.has(wanted)) <= 1)
            && (!self.has(Trait::RunsAlone) || self.steps.len() == 1)
            && (!self.has(Trait::Upgrades) || self.operations().all(|it| it.has(Trait::WorksOnRelease)))
            && (!self.shape.has_history || self.allows_history())
            && (!self.shape.has_budget || self.allows_budget())
    }

    /// Whether the nodes stay full. A Redis replica cannot follow a named store.
    fn allows_budget(&self) -> bool {
        self.shape.fill == 100 && !self.has(Trait::Erases) && !self.has(Trait::NeedsCoreTypes)
    }

    /// Whether no write is ever taken back, and the first nodes remain to be read at the end.
    fn allows_history(&self) -> bool {
        self.shape.has_wal()
            && self.shape.fill <= 60
            && [Trait::Erases, Trait::Rewinds, Trait::Upgrades].into_iter().all(|it| !self.has(it))
            && self.count(|operation| operation.effect == Effect::Leave) == 0
    }

    fn operations(&self) -> impl Iterator<Item = &'static Operation> {
        self.steps.iter().map(|step| step.operation)
    }

    fn count(&self, matches: impl Fn(&Operation) -> bool) -> usize {
        self.operations().filter(|operation| matches(operation)).count()
    }

    pub fn has(&self, wanted: Trait) -> bool {
        self.count(|operation| operation.has(wanted)) > 0
    }

    /// The operations that take a node away, whether planned or not.
    pub fn disruptions(&self) -> usize {
        self.count(|operation| operation.effect != Effect::Online)
    }

    /// Whether leaders may evict to make room for a partition that moves to a full node. A replacement member has a
    /// new ID, and therefore gets other partitions unless every node holds all of them.
    pub fn evicts_for_moves(&self) -> bool {
        let is_rebalanced = self.has(Trait::RemovesMember) && self.shape.factor < self.shape.nodes;
        self.shape.evicts() && self.shape.is_sharded() && (self.has(Trait::Moves) || is_rebalanced)
    }

    /// Whether every write through a running node must succeed.
    pub fn forbids_errors(&self) -> bool {
        let is_covered = |operation: &Operation| {
            operation.effect == Effect::Leave || operation.effect == Effect::Restart && self.shape.factor > 1
        };
        self.disruptions() <= 1 && self.count(is_covered) == self.disruptions()
    }

    /// Whether every acknowledged write must survive. A WAL is enough with any fsync policy, because a power loss
    /// applies only where it loses nothing.
    pub fn guarantees_data(&self) -> bool {
        let with = |effect| self.count(|operation| operation.effect == effect);
        let (restarts, crashes, outages) = (with(Effect::Restart), with(Effect::Crash), with(Effect::Outage));
        let exits = restarts + crashes + outages;
        if self.shape.has_wal() || exits == 0 {
            return true;
        }
        let has_snapshots = self.shape.is_persistent();
        if outages > 0 {
            // The outage waits until all nodes have saved, which holds only if nothing else changes the data.
            let is_quiet = !self.has(Trait::Erases) && !self.has(Trait::Moves);
            return exits == 1 && has_snapshots && self.shape.snapshot_seconds <= 30 && is_quiet;
        }
        let is_saved_at_exit = has_snapshots && crashes == 0 && !self.has(Trait::BreaksDisk);
        // With factor 2, the leader continues alone when its replica lags, so only a handover is safe.
        let is_replicated = match self.shape.factor {
            1 => false,
            2 => crashes == 0 && self.disruptions() == 1,
            factor => exits <= factor / 2,
        };
        is_saved_at_exit || is_replicated
    }

    /// Whether the load includes job queues. No push or pop may be taken back, and the queues need room. The last
    /// release loses jobs when it stops.
    pub fn counts_jobs(&self) -> bool {
        // A pop can follow the snapshot that an outage waits for.
        let may_undo_pops = !self.shape.has_wal() && self.count(|it| it.effect == Effect::Outage) > 0;
        let excluded = [Trait::Erases, Trait::Rewinds, Trait::RunsAlone, Trait::Upgrades];
        self.guarantees_data()
            && !may_undo_pops
            && self.shape.fill < 100
            && !excluded.into_iter().any(|it| self.has(it))
    }

    pub fn schedule(&self) -> String {
        self.steps.iter().map(Step::to_string).collect::<Vec<_>>().join(",")
    }

    /// Arguments that select this scenario, even after the table of operations has changed.
    pub fn arguments(&self) -> String {
        let size = self.shape.size.name();
        format!("--seeds {} --size {size} --shape {} --operations {}", self.seed, self.shape, self.schedule())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cases::{CASES, LARGE_CASES, LONG_CASES};

    #[test]
    fn the_printed_arguments_repeat_a_scenario() {
        for (seed, size) in
            (0..600).chain(1000..1100).chain(2000..2100).zip([Size::Small, Size::Large].into_iter().cycle())
        {
            let drawn = Scenario::draw(seed, size, "", "").unwrap();
            let repeated = Scenario::draw(seed, size, &drawn.shape.to_string(), &drawn.schedule()).unwrap();
            assert_eq!(drawn.arguments(), repeated.arguments());
        }
    }

    #[test]
    fn every_operation_is_drawn_and_every_case_is_valid() {
        let drawn: Vec<_> =
            (0..1200).map(|seed| Scenario::draw(seed, Size::Small, "", "").unwrap()).collect();
        for operation in
            OPERATIONS.iter().filter(|it| it.weight + it.mistake_weight > 0 || it.has(Trait::Searches))
        {
            let mut names = drawn.iter().flat_map(Scenario::operations).map(|found| found.name);
            assert!(names.any(|name| name == operation.name), "{}", operation.name);
        }
        for (cases, size) in [(CASES, Size::Small), (LONG_CASES, Size::Small), (LARGE_CASES, Size::Large)] {
            for case in cases {
                assert_eq!(Scenario::draw(1, size, case.shape, case.operations).err(), None, "{}", case.name);
            }
        }
    }

    #[test]
    fn a_shape_without_settings_draws_both_kinds_of_values() {
        let is_compressible =
            |seed| Scenario::draw(seed, Size::Small, ",", "").unwrap().shape.is_compressible();
        assert!((0..50).any(is_compressible) && !(0..50).all(is_compressible));
    }

    #[test]
    fn guarantees_follow_the_configuration() {
        for (shape, operations, data, no_errors) in [
            ("standalone,persistence=aof_only", "kill", true, false),
            ("standalone,persistence=snapshot_only", "kill", false, false),
            ("standalone,persistence=snapshot_only", "restart", true, false),
            ("sharded,factor=2,persistence=disabled", "restart", true, true),
            ("sharded,factor=2,persistence=disabled", "restart,freeze", false, false),
            ("sharded,factor=3,persistence=disabled", "kill,freeze", true, false),
            ("sharded,factor=3,persistence=disabled", "kill,kill", false, false),
            ("sharded,factor=1,persistence=disabled", "leave,backup", true, true),
        ] {
            let scenario = Scenario::draw(1, Size::Small, shape, operations).unwrap();
            let found = (scenario.guarantees_data(), scenario.forbids_errors());
            assert_eq!(found, (data, no_errors), "{shape} {operations}");
        }
    }
}
