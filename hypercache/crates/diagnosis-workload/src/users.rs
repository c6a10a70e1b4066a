//! The ACL users that send a store the most commands, estimated from sampled commands.

use std::sync::Arc;

use parking_lot::Mutex;

/// The users that a store lists. A user with more than one in so many of its commands is always among them.
const USERS_MAX: usize = 16;

#[derive(Debug)]
struct Slot {
    user: Arc<str>,
    /// The commands since the user took the slot.
    commands: f64,
    /// Includes the commands of the slot's earlier users, so that occasional users cannot keep a busy newcomer out.
    rank: f64,
}

/// A Space-Saving summary.
#[derive(Debug, Default)]
pub struct Users(Mutex<Vec<Slot>>);

impl Users {
    pub fn add(&self, user: Arc<str>, commands: f64) {
        let mut slots = self.0.lock();
        if let Some(slot) = slots.iter_mut().find(|slot| slot.user == user) {
            slot.commands += commands;
            slot.rank += commands;
        } else if slots.len() < USERS_MAX {
            slots.push(Slot { user, commands, rank: commands });
        } else if let Some(least) = slots.iter_mut().min_by(|left, right| left.rank.total_cmp(&right.rank)) {
            *least = Slot { user, commands, rank: least.rank + commands };
        }
    }

    /// Each user with its commands, in no order.
    pub fn list(&self) -> Vec<(String, u64)> {
        self.0.lock().iter().map(|slot| (slot.user.to_string(), slot.commands as u64)).collect()
    }

    pub fn clear(&self) {
        self.0.lock().clear();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_busy_newcomer_is_found_among_any_number_of_users() {
        let users = Users::default();
        (0..USERS_MAX).for_each(|number| users.add(format!("old-{number}").into(), 100.0));
        for number in 0..1000 {
            users.add("busy".into(), 1.0);
            users.add(format!("once-{number}").into(), 1.0);
        }
        let listed = users.list();
        assert_eq!(listed.len(), USERS_MAX);
        assert!(listed.iter().any(|(user, commands)| user == "busy" && *commands > 900), "{listed:?}");
    }
}
