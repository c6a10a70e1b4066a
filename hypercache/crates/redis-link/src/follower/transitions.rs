//! How the operator, the configuration and a Sentinel change the state. A Sentinel, or one member's configuration,
//! may not replace data that came from no primary, unless `replicaof.guard` is false.

use hypercache_cluster::NodeId;
use hypercache_config::ServerAddress;

use crate::follower::guard::FollowRefusal;
use crate::follower::state::{Route, State};

impl State {
    fn follows(&self, primary: &ServerAddress) -> bool {
        self.primary().as_ref() == Some(primary) && !self.is_ending
    }

    /// Whether a link to this primary is running or about to start.
    pub(super) fn is_linked_to(&self, primary: &ServerAddress) -> bool {
        self.follows(primary) && self.error.is_none() && !self.needs_empty
    }

    /// A guarded link to a primary. A running link keeps its owner and epoch, so that it can try a partial resync.
    /// It also keeps its route, so that a change of the primary never replaces the other stores.
    fn following(&self, primary: &ServerAddress) -> Self {
        let was_following = self.primary.is_some();
        let continues = was_following && self.can_switch && self.error.is_none() && !self.is_ending;
        Self {
            primary: Some((primary.host.clone(), primary.port)),
            route: self.route().cloned(),
            libraries: if was_following { self.libraries.clone() } else { Default::default() },
            epoch: if continues { self.epoch } else { self.next_epoch() },
            owner: self.owner.filter(|_| continues),
            can_switch: continues,
            is_loading: self.is_loading && was_following,
            guard: Some(true),
            history: self.history.clone().filter(|_| was_following),
            migration: Some(false),
            rewritten: self.rewritten.clone(),
            configured: self.configured.clone(),
            revision: self.revision,
            ..Self::default()
        }
    }

    /// The state after `REPLICAOF host port [GUARD]`. A link to the same primary retains its guard. `GUARD` does not
    /// confirm a held link, so a program can safely repeat the command.
    pub(super) fn after_command(&self, primary: &ServerAddress, guard: bool) -> Self {
        let is_same = self.follows(primary) && !self.needs_empty;
        let is_confirmed = self.is_confirmed || !(is_same && guard);
        let guard = guard || self.route().is_some();
        let migration = Some(guard || is_same && self.is_migration());
        let guard = Some(guard || is_same && self.is_guarded());
        if self.is_linked_to(primary) {
            return Self { guard, migration, ..self.clone() };
        }
        Self { guard, migration, is_confirmed, ..self.following(primary) }
    }

    /// The state after `REPLICAOF`, with or without a route. A route implies `GUARD`.
    pub(super) fn after_routed_command(
        &self,
        primary: &ServerAddress,
        guard: bool,
        route: Option<&Route>,
    ) -> Result<Self, String> {
        let Some(route) = route else { return Ok(self.after_command(primary, guard)) };
        let is_same = |it: &Route| (it.database, &it.store) == (route.database, &route.store);
        if self.primary.is_some() && !self.route().is_some_and(is_same) {
            let subject = self.route().map_or("this server".to_owned(), |it| format!("store {}", it.store));
            return Err(format!("{subject} already follows a primary; cut it over first"));
        }
        Ok(Self { route: Some(route.clone()), ..self.after_command(primary, true) })
    }

    /// The state of a cluster after the start of the member `me`, and the reason if its primary is not followed.
    pub(super) fn after_member_start(
        &self,
        address: Option<&ServerAddress>,
        me: NodeId,
        has_data: bool,
    ) -> (Self, Option<FollowRefusal>) {
        let maker = self.configured_by.filter(|_| self.primary.is_some());
        if maker == Some(me) && self.configured != address.map(ToString::to_string) {
            return (Self { configured_by: maker, ..self.after_start(address, true).0 }, None);
        }
        let Some(primary) = address.filter(|_| maker.is_none()) else { return (self.clone(), None) };
        let configured = Some(primary.to_string());
        let is_new = self.configured != configured;
        // Without an explicit guard, a link counts as guarded once an address is recorded.
        let guard = if is_new && self.follows(primary) { Some(true) } else { Some(self.is_guarded()) };
        let unchanged = Self { configured: configured.clone(), guard, ..self.clone() };
        let is_cut_over = self.cut_over_from == configured || !is_new && self.cut_over_from.is_some();
        match () {
            () if self.follows(primary) || !is_new && self.primary.is_some() => (unchanged, None),
            () if is_cut_over => (unchanged, Some(FollowRefusal::CutOver)),
            () if has_data => (unchanged, Some(FollowRefusal::HasData)),
            () if !is_new => (unchanged, Some(FollowRefusal::AppliedBefore)),
            () => (
                Self { configured, configured_by: Some(me), needs_empty: true, ..self.following(primary) },
                None,
            ),
        }
    }

    /// The state after a Sentinel has sent `REPLICAOF host port` to the node `me`.
    pub(super) fn after_sentinel(
        &self,
        primary: &ServerAddress,
        me: NodeId,
        has_data: bool,
    ) -> Result<Self, FollowRefusal> {
        let following = Self { is_from_sentinel: true, ..self.following(primary) };
        match () {
            () if self.follows(primary) => Ok(self.clone()),
            () if self.cut_over_from.is_some() || self.is_ending => Err(FollowRefusal::CutOver),
            () if self.primary.is_some() => Ok(Self {
                guard: Some(self.is_guarded()),
                is_confirmed: self.is_confirmed,
                migration: Some(self.is_migration()),
                needs_empty: self.needs_empty,
                ..following
            }),
            () if self.promoted == Some(me) => Ok(following),
            // A Sentinel orders the other nodes of a cluster to follow the node that it has promoted.
            () if has_data || self.promoted.is_some() => Err(FollowRefusal::HasData),
            () => Ok(Self { needs_empty: true, ..following }),
        }
    }

    /// The state of a standalone node after a start, and the reason if its primary is not followed. As in Redis, the
    /// configuration replaces what `REPLICAOF` has set. A migration, a cut-over, `CONFIG REWRITE` and a Sentinel's order
    /// last until the configuration changes.
    pub(super) fn after_start(
        &self,
        address: Option<&ServerAddress>,
        has_guard: bool,
    ) -> (Self, Option<FollowRefusal>) {
        let configured = address.map(ToString::to_string);
        let is_new = self.configured != configured;
        let rewritten = self.rewritten.clone().filter(|_| !is_new);
        let wanted = rewritten.as_ref().map_or(address.cloned(), |text| text.parse().ok());
        let is_migration = self.is_migration() && (!is_new || address.is_none());
        let is_ordered = self.is_from_sentinel && self.primary.is_some() || self.promoted.is_some();
        let is_decided = is_migration || !is_new && (is_ordered || self.is_ending);
        let objection = match () {
            () if is_new || is_decided || wanted.is_none() || self.primary.is_some() => None,
            () if self.cut_over_from.is_some() => Some(FollowRefusal::CutOver),
            () => rewritten.is_none().then_some(FollowRefusal::AppliedBefore),
        };
        // The cause of a stopped link may have been in the configuration.
        let error = self.error.clone().filter(|_| self.is_held);
        let kept =
            Self { error, guard: Some(self.is_guarded()), migration: Some(is_migration), ..self.clone() };
        let guard = Some(has_guard && wanted.as_ref() == address);
        let state = match wanted {
            _ if is_decided || objection.is_some() => kept,
            Some(primary) if self.follows(&primary) => Self { guard, is_from_sentinel: false, ..kept },
            Some(primary) => Self { guard, is_confirmed: is_new, ..self.following(&primary) },
            // A node with incomplete data must not become a primary.
            None if self.is_loading && self.primary.is_some() => Self { is_from_sentinel: false, ..kept },
            None if self.primary.is_none() => self.clone(),
            None => Self { epoch: self.epoch, ..Self::default() },
        };
        (Self { configured, rewritten, ..state }, objection)
    }

    /// As `after_sentinel`, without the guard.
    pub(super) fn after_unguarded_sentinel(&self, primary: &ServerAddress) -> Result<Self, FollowRefusal> {
        if self.cut_over_from.is_some() || self.is_ending {
            return Err(FollowRefusal::CutOver);
        }
        let guard = Some(self.primary.is_some() && self.is_guarded());
        let state = if self.follows(primary) { self.clone() } else { self.following(primary) };
        Ok(Self { guard, migration: Some(self.is_migration()), is_from_sentinel: true, ..state })
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn primary(port: u16) -> ServerAddress {
        ServerAddress { host: "redis".to_owned(), port }
    }

    proptest! {
        /// A step is a Sentinel's command or a member's start with a flag.
        #[test]
        fn only_the_operator_undoes_a_cut_over_or_a_guard(steps in prop::collection::vec((any::<bool>(), 1..4_u16), 1..12)) {
            let linked = State { is_confirmed: false, ..State::default().after_command(&primary(1), true) };
            let mut cut_over = State { cut_over_from: Some(primary(1).to_string()), ..State::default() };
            let mut held = State { error: Some(String::new()), is_held: true, ..linked };
            for (is_sentinel, port) in steps {
                for state in [&mut cut_over, &mut held] {
                    *state = match is_sentinel {
                        true => state.after_sentinel(&primary(port), NodeId(0), true).unwrap_or_else(|_| state.clone()),
                        false => state.after_member_start(Some(&primary(port)), NodeId(0), true).0,
                    };
                }
                prop_assert!(cut_over.primary.is_none());
                prop_assert!(held.primary.is_some() && held.is_guarded() && !held.is_confirmed);
            }
        }
    }

    #[test]
    fn a_released_state_is_guarded_if_its_primary_was_configured() {
        let read = |configured: &str| {
            let json = format!(r#"{{"primary":["redis",1],"epoch":2,"owner":0,"configured":{configured}}}"#);
            serde_json::from_str::<State>(&json).unwrap()
        };
        assert!(read("\"redis:1\"").is_guarded() && !read("null").is_guarded());
        // The link's owner may run a build that notices a new primary only by the epoch.
        assert_eq!(read("null").after_command(&primary(2), false).epoch, 3);
    }

    #[test]
    fn only_the_promoted_node_can_be_demoted() {
        let promoted = State { promoted: Some(NodeId(1)), ..State::default() };
        assert!(promoted.after_sentinel(&primary(1), NodeId(2), false).is_err());
        assert!(promoted.after_sentinel(&primary(1), NodeId(1), true).unwrap().is_guarded());
    }
}
