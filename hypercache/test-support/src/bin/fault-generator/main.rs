//! Draws a deployment and overlapping faults from a seed, runs them under load and checks the guarantees.
//!
//! `scripts/test.sh fault-generator` is the entry point, and `docs/dev/reliability.md` lists the checks.

mod budget;
mod campaign;
mod cases;
mod checks;
mod cold;
mod compact_samples;
mod connection;
mod data_types;
mod documents;
mod fill;
mod jobs;
mod ledger;
mod linearizability;
mod load;
mod lowered;
mod nodes;
mod operations;
mod options;
mod protected;
mod queues;
mod random;
mod reads;
mod restart;
mod run;
mod scenario;
mod shape;
mod strings;
mod transfers;
mod values;

use std::process::ExitCode;

use crate::options::Options;

fn main() -> ExitCode {
    let result = Options::parse(std::env::args().skip(1)).and_then(|options| {
        if options.only_lists {
            print!("{}", options::catalogue());
            return Ok(true);
        }
        campaign::execute(&options)
    });
    match result {
        Ok(true) => ExitCode::SUCCESS,
        Ok(false) => ExitCode::FAILURE,
        Err(error) => {
            eprintln!("fault-generator: {error} (see --help)");
            ExitCode::from(2)
        }
    }
}
