//! Migration by `SCAN` and `DUMP`. Each pass copies the keys that differ, until a pass finds no difference.

use std::time::{Duration, Instant};

use hypercache_data::rdb::file::describe_key;
use hypercache_data::rdb::part::{Splitter, WHOLE_BYTES_MAX};
use hypercache_data::rdb::payload;
use hypercache_data::value::limits::Limits;
use hypercache_persistence_files::backup::catalog::Functions;
use hypercache_resp::OwnedArgs;
use hypercache_resp::frame::Frame;

use crate::migrate::compare::Difference;
use crate::migrate::error::{Result, refuse};
use crate::migrate::libraries::Libraries;
use crate::migrate::peer::Peer;
use crate::migrate::stage::Stage;
use crate::migrate::value::Dumped;
use crate::migrate::{Migration, QUIET_TIME};

/// If this many passes over an idle source find differences, the target is not retaining the copied keys.
const IDLE_PASSES_MAX: u32 = 3;
const PAUSE_MAX: Duration = Duration::from_secs(30);

impl Migration<'_> {
    /// Returns the verdict.
    pub(super) fn copy(&mut self) -> Result<String> {
        let (mut pass, mut idle_passes, mut pause) = (0, 0, Duration::ZERO);
        loop {
            pass += 1;
            let (before, mut copied) = (self.source.activity()?, 0);
            self.source.check_current()?;
            self.copy_libraries()?;
            let keys = self.compare("copying", &mut |target, database, differences| {
                copied += differences.len();
                write(target, database, differences)
            })?;
            std::thread::sleep(QUIET_TIME);
            // If other databases receive writes, only a pass without differences shows that this one does not.
            let is_unchanged = self.source.has_other_databases && pass > 1 && copied == 0;
            let is_idle = is_unchanged || self.source.is_idle_since(&before)?;
            self.source.check_current()?;
            if is_idle && copied == 0 {
                self.review_settings()?;
                return Ok(format!("all {keys} keys are equal, and the source receives no writes"));
            }
            let advice =
                if is_idle { "" } else { "; the source receives writes: stop its writers to finish" };
            println!("pass {pass}: {copied} of {keys} keys copied or deleted{advice}");
            idle_passes = if is_idle { idle_passes + 1 } else { 0 };
            if idle_passes == IDLE_PASSES_MAX {
                return refuse(
                    "keys still differ although the source is idle; the target may be evicting them, or receiving other writes",
                );
            }
            if !is_idle {
                self.await_idle(pause)?;
                pause = PAUSE_MAX.min(2 * pause + QUIET_TIME);
            }
        }
    }

    /// Delays the next pass while the source is busy, for up to `pause`.
    fn await_idle(&mut self, pause: Duration) -> Result<()> {
        let began = Instant::now();
        loop {
            self.check_deadline("waiting for the source's writers to stop")?;
            if began.elapsed() >= pause {
                return Ok(());
            }
            let before = self.source.activity()?;
            std::thread::sleep(QUIET_TIME);
            if self.source.is_idle_since(&before)? {
                return Ok(());
            }
        }
    }

    fn copy_libraries(&mut self) -> Result<()> {
        let expected = Libraries::of(&mut self.source.nodes[0])?;
        let Libraries::Known(libraries) = &expected else {
            return refuse("the source has function libraries, but refuses FUNCTION DUMP");
        };
        let present = Libraries::of(&mut self.target)?;
        let (functions, policy, differ) = if self.route.is_some() {
            let missing = expected.missing_from(&present)?;
            (Functions::of_libraries(&missing), "APPEND", !missing.is_empty())
        } else {
            (Functions::of_libraries(libraries), "FLUSH", present != expected)
        };
        self.progress.stage.set(Stage::Copying);
        if differ {
            let payload = functions.payload().or_else(refuse)?;
            self.target.call([&b"FUNCTION"[..], b"RESTORE", &payload, policy.as_bytes()])?;
        }
        Ok(())
    }
}

fn write(target: &mut Peer, database: u64, differences: Vec<Difference>) -> Result<()> {
    let mut commands = Vec::new();
    for Difference { key, expected } in differences {
        let Some(Dumped { payload, deadline }) = expected else {
            commands.push(OwnedArgs::new([b"DEL", &key[..]]));
            continue;
        };
        let deadline = deadline.unwrap_or(0).to_string();
        let restore = |payload: &[u8]| {
            OwnedArgs::new([b"RESTORE", &key[..], deadline.as_bytes(), payload, b"REPLACE", b"ABSTTL"])
        };
        // A large value may exceed the target's request limit.
        let large = (payload.len() > WHOLE_BYTES_MAX).then(|| payload::value_of(&payload, &Limits::DEFAULT));
        if let Some(Ok(value)) = large {
            let mut splitter = Splitter::default();
            while let Some(part) = splitter.next_part(value.view()) {
                send(target, database, &[restore(&part)])?;
            }
        } else {
            commands.push(restore(&payload));
        }
    }
    send(target, database, &commands)
}

fn send(target: &mut Peer, database: u64, commands: &[OwnedArgs]) -> Result<()> {
    for (command, reply) in commands.iter().zip(target.try_pipeline(commands)?) {
        if let Frame::Error(text) = reply {
            let key = describe_key(database as u32, &command.view()[1]);
            return refuse(format!("the target refuses {key}: {}", String::from_utf8_lossy(&text)));
        }
    }
    Ok(())
}
