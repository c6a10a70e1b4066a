//! What a run has done to the target, which the operator must learn if the run ends early.

use std::sync::Arc;

use parking_lot::Mutex;

use crate::process;

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) enum Stage {
    #[default]
    Unchanged,
    Following,
    /// The link was ended to protect the source.
    Detached,
    Copying,
    CuttingOver,
}

#[derive(Default)]
struct State {
    stage: Stage,
    has_changed_settings: bool,
    /// The argument of `--into`.
    store: Option<String>,
}

impl State {
    fn consequence(&self) -> String {
        let subject = self.store.as_ref().map_or("The target".to_owned(), |name| format!("The store {name}"));
        match self.stage {
            Stage::Unchanged if self.has_changed_settings => {
                "Only the settings that were carried over have changed".to_owned()
            }
            Stage::Unchanged => "Nothing was changed".to_owned(),
            Stage::Following => {
                subject
                    + " keeps following the source and is read-only; to detach it, send it REPLICAOF NO ONE FORCE"
            }
            Stage::Detached => subject + " is not a replica, and its data may be incomplete",
            Stage::Copying => {
                subject + " may have only part of the data; to continue, run again with --replace"
            }
            Stage::CuttingOver => {
                "The cut-over has begun; ROLE on the target shows whether it accepts writes".to_owned()
            }
        }
    }
}

#[derive(Clone)]
pub(super) struct SharedStage(Arc<Mutex<State>>);

impl SharedStage {
    pub(super) fn new(store: Option<&str>) -> Self {
        Self(Arc::new(Mutex::new(State { store: store.map(str::to_owned), ..State::default() })))
    }

    pub(super) fn get(&self) -> Stage {
        self.0.lock().stage
    }

    pub(super) fn set(&self, stage: Stage) {
        self.0.lock().stage = stage;
    }

    pub(super) fn note_settings(&self) {
        self.0.lock().has_changed_settings = true;
    }

    pub(super) fn consequence(&self) -> String {
        self.0.lock().consequence()
    }

    /// Makes SIGINT and SIGTERM print the consequence and exit with status 1.
    pub(super) fn report_on_signal(&self) {
        let stage = self.clone();
        // If the handlers cannot be installed, the signals end the process silently.
        drop(process::on_signal(move |_| {
            // The lock keeps the main thread from starting another stage.
            let current = stage.0.lock();
            eprintln!("hypercache: interrupted; it is not safe to switch. {}", current.consequence());
            std::process::exit(1)
        }));
    }
}
