//! Runs each scenario in a process of its own, and reports the results.

use std::fs::File;
use std::path::Path;
use std::process::Command;
use std::time::Instant;
use std::{env, fs, io, thread};

use hypercache_test_support::program;
use parking_lot::Mutex;

use crate::cases::{CASES, LARGE_CASES, LONG_CASES};
use crate::operations::Trait;
use crate::options::Options;
use crate::run;
use crate::scenario::Scenario;
use crate::shape::Size;

/// Returns whether all runs passed.
pub fn execute(options: &Options) -> Result<bool, String> {
    let scenarios = scenarios(options)?;
    if options.only_prints {
        scenarios.iter().for_each(|(name, scenario)| println!("{name}: {}", scenario.arguments()));
        return Ok(true);
    }
    let upgrades = scenarios.iter().any(|(_, scenario)| scenario.has(Trait::Upgrades));
    if upgrades && !options.old.as_ref().is_some_and(|old| old.is_file()) {
        return Err("the operation upgrade needs an existing program in --old".to_owned());
    }
    if let Some(directory) = &options.worker {
        return Ok(run::execute(&scenarios[0].1, options.old.as_deref(), directory));
    }

    let (queue, failed, began) = (Mutex::new(scenarios.iter()), Mutex::new(Vec::new()), Instant::now());
    let next = || queue.lock().next();
    thread::scope(|scope| {
        for _ in 0..options.jobs.unwrap_or(options.size.choose(4, 2, 1)) {
            scope.spawn(|| {
                while let Some((name, scenario)) = next() {
                    if !report(options, name, scenario) {
                        failed.lock().push(name.as_str());
                    }
                }
            });
        }
    });
    let (failed, seconds) = (failed.into_inner(), began.elapsed().as_secs());
    println!("{} of {} runs passed in {seconds} s", scenarios.len() - failed.len(), scenarios.len());
    if !failed.is_empty() {
        println!("failed: {}", failed.join(" "));
    }
    Ok(failed.is_empty())
}

/// The scenarios and their names.
fn scenarios(options: &Options) -> Result<Vec<(String, Scenario)>, String> {
    let mut templates = Vec::new();
    for name in options.cases.split(',').filter(|name| !name.is_empty()) {
        let sized = CASES.iter().map(|case| (case, options.size));
        let (is_large, large) =
            (options.size == Size::Large, LARGE_CASES.iter().map(|case| (case, Size::Large)));
        let cases: Vec<_> = match name {
            "all" if is_large => large.collect(),
            "all" => sized.collect(),
            _ => {
                let long = LONG_CASES.iter().map(|case| (case, Size::Small));
                sized.chain(large).chain(long).filter(|(case, _)| case.name == name).collect()
            }
        };
        if cases.is_empty() {
            return Err(format!("unknown case {name}"));
        }
        templates
            .extend(cases.into_iter().map(|(case, size)| (case.name, size, case.shape, case.operations)));
    }
    if templates.is_empty() {
        templates.push(("seed", options.size, "", ""));
    }
    let mut scenarios = Vec::new();
    for (name, size, shape, operations) in templates {
        let shape = format!("{shape},{}", options.shape);
        let operations = if options.operations.is_empty() { operations } else { &options.operations };
        for seed in &options.seeds {
            let scenario = Scenario::draw(*seed, size, &shape, operations)?;
            scenarios.push((format!("{name}-{seed}"), scenario));
        }
    }
    Ok(scenarios)
}

/// Runs a scenario, prints its result and returns whether it passed.
fn report(options: &Options, name: &str, scenario: &Scenario) -> bool {
    let (directory, began) = (options.keep.join(name), Instant::now());
    let outcome = run_worker(options, scenario, &directory);
    let shape = &scenario.shape;
    let summary = format!(
        "{name} {:.1} s: {} x{} {} {} {}% of {}MB {}",
        began.elapsed().as_secs_f64(),
        shape.topology,
        shape.factor,
        shape.persistence,
        shape.eviction,
        shape.fill,
        shape.memory_mb,
        scenario.schedule()
    );
    let mut failures = match outcome {
        Ok(true) => {
            if !options.keeps_all {
                drop(fs::remove_dir_all(&directory));
            }
            println!("ok   {summary}");
            return true;
        }
        Ok(false) => fs::read_to_string(directory.join(run::FAILURES))
            .unwrap_or_else(|_| "harness: the run ended early; see trace.txt".to_owned()),
        Err(error) => format!("harness: {error}"),
    };
    let load = run::load_per_core();
    if load > 8.0 {
        failures.push_str(&format!("\nnote: a load of {load:.0} per core can by itself cause failovers"));
    }
    let failures: String =
        failures.lines().filter(|line| !line.is_empty()).map(|line| format!("       {line}\n")).collect();
    let old = options.old.as_ref().filter(|_| scenario.has(Trait::Upgrades));
    println!(
        "FAIL {summary}\n{failures}       logs: {}\n       repeat: BINARY={} scripts/test.sh fault-generator {}{}",
        directory.display(),
        program().display(),
        scenario.arguments(),
        old.map(|old| format!(" --old {}", old.display())).unwrap_or_default()
    );
    false
}

fn run_worker(options: &Options, scenario: &Scenario, directory: &Path) -> io::Result<bool> {
    if directory.exists() {
        fs::remove_dir_all(directory)?;
    }
    fs::create_dir_all(directory)?;
    let trace = File::create(directory.join("trace.txt"))?;
    let mut command = Command::new(env::current_exe()?);
    if scenario.has(Trait::MountsVolumes) {
        // Mounts in a namespace of their own end with the run, even if it is killed.
        command = Command::new("unshare");
        command.arg("--mount").arg(env::current_exe()?);
    }
    command.args(scenario.arguments().split(' ')).arg("--worker").arg(directory);
    if let Some(old) = &options.old {
        command.arg("--old").arg(old);
    }
    Ok(command.stdout(trace.try_clone()?).stderr(trace).status()?.success())
}
