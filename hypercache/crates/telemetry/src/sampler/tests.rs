use hypercache_config::{CommandLog, TracingMode};
use rand::distr::{Distribution, StandardUniform};
use rand::rngs::StdRng;
use rand::{RngExt as _, SeedableRng as _};

use super::*;

/// Replaces `rand::random`, so that the statistical tests draw the same samples in every run.
pub(super) fn random<T>() -> T
where
    StandardUniform: Distribution<T>,
{
    thread_local! {
        static RANDOM: RefCell<StdRng> = RefCell::new(StdRng::seed_from_u64(1));
    }
    RANDOM.with_borrow_mut(StdRng::random)
}

fn sampler(commands: usize, spans: u32, lines: u32) -> Arc<Sampler> {
    Sampler::new(commands, Plan::new(TracingMode::Adaptive, spans, 1.0, CommandLog::Adaptive, lines))
}

#[test]
fn weights_add_up_to_the_true_count() {
    let sampler = sampler(2, 40_000, 20_000);
    let (mut spans, mut lines, mut samples) = ([0.0, 0.0], [0.0, 0.0], 0);
    for second in 0..10 {
        for n in 0..100_000_u32 {
            let command = usize::from(n % 10 == 0);
            if let Some(keep) = sampler.command(command) {
                samples += 1;
                spans[command] += keep.span.map_or(0.0, |ratio| 1.0 / ratio);
                lines[command] += keep.line.map_or(0.0, |ratio| 1.0 / ratio);
            }
        }
        let share = sampler.adjust(1.0, Some(1.0));
        assert!(second == 0 || share < 0.9, "the budget must lower the ratio: {share}");
    }
    assert!(samples < 700_000, "{samples} samples of a million");
    for (sum, what) in [(spans, "spans"), (lines, "lines")] {
        assert!((sum[0] + sum[1] - 1e6).abs() < 2e4, "the weights of {what} sum to {}", sum[0] + sum[1]);
        assert!((sum[1] - 1e5).abs() < 4e3, "the weights of the rarer command's {what} sum to {}", sum[1]);
    }
}

/// The spans of each second with the default budgets, if every sampled command has three. `load` returns the numbers of
/// ordinary, slow and failed commands in a second.
fn spans_per_second(load: impl Fn(usize) -> [usize; 3]) -> Vec<usize> {
    let config = hypercache_config::Config::default().telemetry;
    let sampler = sampler(30, config.tracing.span_budget, config.log.command_budget);
    let second = |second| {
        let [ordinary, slow, failed] = load(second);
        let ordinary = (0..ordinary).map(|at| sampler.command(if at % 2 == 0 { 0 } else { at / 2 % 30 }));
        let slow = (0..slow).map(|_| sampler.special(Special::Slow));
        let failed = (0..failed).map(|_| sampler.special(Special::Error));
        let spans = 3 * ordinary.chain(slow).chain(failed).flatten().filter(|it| it.span.is_some()).count();
        sampler.adjust(1.0, Some(3.0));
        spans
    };
    (0..180).map(second).collect()
}

#[test]
fn a_busy_node_stays_within_its_span_budgets() {
    let steady: fn(usize) -> [usize; 3] = |_| [3000, 500, 200];
    let stalls: fn(usize) -> [usize; 3] = |second| [3000, if second % 10 == 0 { 1000 } else { 0 }, 0];
    // All commands are slow in some seconds, and none in others.
    let erratic: fn(usize) -> [usize; 3] =
        |second| if second % 20 < 15 { [0, 800, 200] } else { [3000, 0, 200] };
    for load in [steady, stalls, erratic] {
        let mean = spans_per_second(load)[60..].iter().sum::<usize>() / 120;
        assert!((50..=100).contains(&mean), "{mean} spans per second");
    }
}

#[test]
fn a_quiet_node_traces_everything_even_in_a_short_burst() {
    let load = |second| if second == 90 { [200, 100, 0] } else { [10, 2, 2] };
    let expected = Vec::from_iter((0..180).map(|second| 3 * load(second).iter().sum::<usize>()));
    assert_eq!(spans_per_second(load)[..=90], expected[..=90]);
}

#[test]
fn a_burst_is_throttled_before_the_next_adjustment() {
    let sampler = sampler(1, 500, 300);
    let (mut samples, mut weight) = (0, 0.0);
    for _ in 0..1_000_000 {
        if let Some(keep) = sampler.command(0) {
            samples += 1;
            weight += keep.span.map_or(0.0, |ratio| 1.0 / ratio);
        }
    }
    assert!(samples < 4_000, "{samples} samples of a million in one second");
    assert!((weight - 1e6).abs() < 2.5e5, "the weights sum to {weight}");
}

#[test]
fn the_first_command_of_a_kind_is_sampled_once_across_threads() {
    let sampler = sampler(3, 0, 1);
    let first: usize = (0..4)
        .map(|_| {
            let sampler = sampler.clone();
            let ask = move || (0..100).filter(|_| sampler.command(1).is_some_and(|keep| keep.first)).count();
            std::thread::spawn(ask).join().unwrap()
        })
        .sum();
    assert_eq!(first, 1);
}

#[test]
fn sampled_spans_are_a_subset_of_sampled_lines() {
    let sampler = sampler(1, 100, 1000);
    for _ in 0..3 {
        (0..50_000).filter_map(|_| sampler.command(0)).for_each(|keep| assert!(keep.line != Some(0.0)));
        sampler.adjust(1.0, Some(1.0));
    }
    let keeps: Vec<_> = (0..50_000).filter_map(|_| sampler.command(0)).collect();
    let spans = keeps.iter().filter(|keep| keep.span.is_some()).count();
    assert!(spans > 10, "{spans} spans");
    assert!(keeps.iter().all(|keep| keep.line.is_some()), "each span has its line");
}

#[test]
fn nothing_is_sampled_when_sampling_is_off() {
    let sampler = Sampler::new(1, Plan::new(TracingMode::Off, 500, 1.0, CommandLog::Off, 300));
    assert!((0..1000).all(|_| sampler.command(0).is_none()));
    assert!(sampler.special(Special::Error).is_none());
}

#[test]
fn geometric_draws_have_the_expected_mean() {
    let mean = (0..200_000).map(|_| geometric(0.05) as f64).sum::<f64>() / 2e5;
    assert!((mean - 20.0).abs() < 0.5, "{mean}");
    assert_eq!((geometric(1.0), geometric(0.0)), (1, u64::MAX));
}
