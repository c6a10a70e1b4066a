//! Opens a node's cluster state, and starts Raft, leases, gossip and the controller.

use std::path::PathBuf;
use std::sync::{Arc, OnceLock};

use hypercache_config as config;
use hypercache_persistence_files::disk::Disk;
use hypercache_telemetry::Event;
use hypercache_telemetry::events::cluster::GossipFailed;
use tokio::sync::watch;

use crate::admission::Own;
use crate::claim::Claim;
use crate::controller::{Controller, ControllerState, JoinHandler};
use crate::founding::Founder;
use crate::gossip::address_book::AddressBook;
use crate::gossip::contacts::Contacts;
use crate::gossip::{Announcement, Gossip};
use crate::identity::Identity;
use crate::lease::Terms;
use crate::lease::grantor::Grantor;
use crate::lease::holder::Holder;
use crate::network::Network;
use crate::next_step::Advisor;
use crate::peers::Kind;
use crate::progress::witness::Witness;
use crate::raft::RaftGroup;
use crate::raft::network::RaftTransport;
use crate::raft::vote_guard::VoteGuard;
use crate::responders::{AppliedHandler, RaftHandler};
use crate::secret::Key;
use crate::stores::FoundingConfig;
use crate::wire::{LocalNode, Wire};
use crate::{ClusterError, Setup, Shared, View, features, gossip, raft, tasks};

impl Shared {
    pub(super) async fn start(setup: Setup, network: Network) -> Result<Arc<Self>, ClusterError> {
        let identity = Arc::new(Identity::open(Arc::clone(&setup.disk), &setup.directory, rand::random)?);
        raft::stored::discard_if_incomplete(&*setup.disk, &setup.directory, &identity)?;
        let stored = raft::stored::metadata(&*setup.disk, &setup.directory)?;
        let mut claim = Claim::new(setup.endpoints.rpc.clone(), setup.generation);
        if let Some(stored) = &stored {
            stored.update_claim(&mut claim, identity.node(), false);
        }
        let own = announcement(&setup, &identity, claim.clone());
        let Setup { config, common, name, endpoints, disk, directory, .. } = setup;
        let local = LocalNode {
            version: setup.version,
            cluster: config.name.clone(),
            name,
            identity: Arc::clone(&identity),
            key: Key::of(&config),
            tls: setup.tls,
        };
        let contacts = Arc::new(Contacts::new(Arc::clone(&identity), &claim));
        let at = setup.gossip_endpoint;
        let addresses =
            AddressBook::open(Arc::clone(&disk), directory.clone(), at.clone(), config.seeds.clone());
        let judge = Own { claim: claim.clone(), seeded: [].into() };
        let wire = Wire::start(local, Some(Box::new(judge)), network.connector, network.listener);
        let raft_group = start_raft(&wire, &identity, &config, (disk, directory)).await?;
        let view = Arc::<View>::default();
        view.join(identity.node());
        view.end_lease();
        let (me, terms) = (identity.node(), Terms::of(&config));
        let grantor = Arc::new(Grantor::new(me, Arc::clone(&raft_group), terms));
        wire.answer(Kind::Lease, Arc::clone(&grantor) as _);
        let (peers, group) = (Arc::new(wire.clone()), Arc::clone(&raft_group));
        let was_member = raft_group.has_formed().await;
        let lease = Holder::new(me, setup.generation, terms, peers, group, Arc::clone(&view));
        let shared = Arc::new(Self {
            identity: Arc::clone(&identity),
            founder: Arc::new(Founder::new(config.keep_fullest)),
            wire: wire.clone(),
            raft_group: Arc::clone(&raft_group),
            view,
            endpoints,
            gossip: OnceLock::new(),
            reported_zone: watch::Sender::new(None),
            is_ready: Arc::default(),
            returned: watch::Sender::new(false),
            lease: Arc::new(lease),
            is_lease_held: watch::Sender::new(false),
            is_cleared: watch::Sender::new(!claim.is_moved),
            followed: watch::Sender::new(0),
            awaited: watch::Sender::new(0),
            advisor: Advisor::new(&config, stored),
        });
        shared.serve(common.clone(), Arc::clone(&contacts), setup.can_persist, was_member);
        tokio::spawn(grantor.run());
        let gossip =
            gossip::Setup { config, socket: network.datagrams, at, generation: setup.generation, contacts };
        // In its own task, because this node's advertised name may not resolve yet.
        tokio::spawn(Arc::clone(&shared).start_discovery(gossip, own, common, addresses));
        Ok(shared)
    }

    /// Answers the requests that need the node's state, and starts to ask for leases.
    fn serve(
        self: &Arc<Self>,
        common: FoundingConfig,
        contacts: Arc<Contacts>,
        can_persist: bool,
        was_member: bool,
    ) {
        let join_handler = JoinHandler {
            identity: Arc::clone(&self.identity),
            contacts,
            common,
            can_persist,
            founder: Arc::clone(&self.founder),
            is_ready: Arc::clone(&self.is_ready),
            raft_group: Arc::clone(&self.raft_group),
        };
        self.wire.answer(Kind::Join, Arc::new(join_handler));
        let applied = AppliedHandler { followed: self.followed.subscribe(), awaited: self.awaited.clone() };
        self.wire.answer(Kind::Follow, Arc::new(applied));
        let shared = Arc::clone(self);
        tokio::spawn(async move {
            drop(shared.is_cleared.subscribe().wait_for(|is_cleared| *is_cleared).await);
            shared.await_stores().await;
            Arc::clone(&shared.lease).run(was_member).await;
        });
    }

    async fn start_discovery(
        self: Arc<Self>,
        setup: gossip::Setup,
        own: Announcement,
        common: FoundingConfig,
        addresses: AddressBook,
    ) {
        let expect = setup.config.expect;
        let gossip = match Gossip::start(setup, own).await {
            Ok(gossip) => gossip,
            Err(reason) => return GossipFailed { message: &reason }.emit(),
        };
        self.gossip.get_or_init(|| Arc::clone(&gossip));
        tokio::spawn(tasks::announce_zone(self.reported_zone.subscribe(), Arc::clone(&gossip)));
        if !self.rule_out_duplicates(&gossip).await {
            return;
        }
        self.is_cleared.send_replace(true);
        tokio::spawn(Arc::clone(&self).watch_for_duplicates(Arc::clone(&gossip), gossip.claim().is_moved));
        tokio::spawn(addresses.run(Arc::clone(&gossip), self.raft_group.metadata_updates()));
        let controller = Controller {
            identity: Arc::clone(&self.identity),
            common,
            founder: Arc::clone(&self.founder),
            expect,
            wire: self.wire.clone(),
            gossip,
            raft_group: Arc::clone(&self.raft_group),
            is_ready: Arc::clone(&self.is_ready),
            view: Arc::clone(&self.view),
            state: ControllerState::default(),
        };
        tokio::spawn(tasks::abandon_down_nodes(self.raft_group.metadata_updates(), self.wire.clone()));
        tokio::spawn(controller.run());
    }
}

/// A process's first announcement.
fn announcement(setup: &Setup, identity: &Identity, claim: Claim) -> Announcement {
    Announcement {
        id: identity.node(),
        name: setup.name.clone(),
        zone: setup.config.zone.clone(),
        endpoints: setup.endpoints.clone(),
        join_promise: identity.join_promise(),
        has_formed: false,
        is_ready: false,
        feature_level: features::SUPPORTED,
        version: setup.version.to_owned(),
        commit: setup.commit.to_owned(),
        sentinel_port: Some(setup.config.announce.sentinel_port).filter(|port| *port != 0),
        reported_zone: None,
        trouble: None,
        awaits_seeds: false,
        claim,
        gossip: setup.gossip_endpoint.clone(),
        former_members: identity.origin().members,
    }
}

async fn start_raft(
    wire: &Wire,
    identity: &Arc<Identity>,
    config: &config::Cluster,
    (disk, directory): (Arc<dyn Disk>, PathBuf),
) -> Result<Arc<RaftGroup>, ClusterError> {
    wire.answer(Kind::Progress, Arc::new(Witness::open(Arc::clone(&disk), directory.clone())));
    let vote_guard = VoteGuard::new(Arc::clone(identity), config.election_timeout);
    let transport = RaftTransport::new(Arc::new(wire.clone()), Arc::clone(identity), vote_guard);
    let raft_group =
        RaftGroup::start(raft::Setup { disk, directory, config: config.clone(), transport }).await?;
    wire.answer(Kind::Meta, Arc::new(RaftHandler(Arc::clone(&raft_group))));
    Ok(raft_group)
}
