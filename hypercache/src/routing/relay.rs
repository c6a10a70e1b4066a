//! Messages that are published inside of transactions and scripts, and events about keys: subscribers of all nodes hear them.
//!
//! Nobody waits for that, so what piles up beyond a limit is dropped and counted, as it would be for a subscriber that does not read.

use std::sync::Weak;
use std::time::Duration;

use bytes::Bytes;
use tokio::sync::mpsc;

use crate::client::topics::Topic;
use crate::cluster::NodeId;
use crate::cluster::map::Member;
use crate::cluster::map::Standing;
use crate::cluster::peers::Kind;
use crate::cluster::peers::Request;
use crate::command::spec::NodeCommand;
use crate::command::spec::Run;
use crate::command::table::table;
use crate::pubsub::Broker;
use crate::pubsub::broker::Published;
use crate::resp::request::Limits;
use crate::resp::request::Parser;
use crate::routing::Router;
use crate::routing::forward::protocol;

/// Messages that may wait to be passed on.
const WAITING_MAX: usize = 16_384;
/// Messages that are passed on together.
const TOGETHER_MAX: usize = 1024;
/// After so long nobody waits for a node to have taken messages in.
const DEADLINE: Duration = Duration::from_secs(2);

/// Has a broker hand over what other nodes are to hear; none where it does so already.
pub fn connect(broker: &Broker) -> Option<mpsc::Receiver<Published>> {
    let (sender, receiver) = mpsc::channel(WAITING_MAX);
    broker.relay_to(sender).then_some(receiver)
}

/// Passes messages on to the other nodes, in their order.
pub async fn pass_on(mut messages: mpsc::Receiver<Published>, router: Weak<Router>) {
    let mut together = Vec::new();
    while messages.recv_many(&mut together, TOGETHER_MAX).await > 0 {
        let Some(router) = router.upgrade() else { return };
        let mut body = Vec::new();
        for Published { topic, channel, payload } in together.drain(..) {
            let name: &[u8] = if topic == Topic::Shard { b"SPUBLISH" } else { b"PUBLISH" };
            protocol::push(&mut body, [name, &channel, &payload].into_iter());
        }
        let (body, me) = (Bytes::from(body), router.view().me());
        let is_other = |member: &&Member| Some(member.id) != me && member.standing != Standing::Down;
        let others: Vec<NodeId> =
            router.view().map().members.values().filter(is_other).map(|member| member.id).collect();
        let told = others.into_iter().map(|node| {
            let request =
                Request { kind: Kind::Publish, body: body.clone(), deadline: DEADLINE, trace: None };
            router.ask(node, request)
        });
        let told = told.collect();
        drop(super::together(told).await);
    }
}

/// Takes messages in from another node.
///
/// # Errors
/// Something in it is no message. What stands before it has been published.
pub fn receive(body: &[u8], limits: &Limits, broker: &Broker) -> Result<(), String> {
    let mut parser = Parser::default();
    while parser.advance(body, limits).map_err(|error| error.to_string())? {
        let args = parser.args(body);
        match (table().resolve(args).spec.run, args.len()) {
            (Run::Node(NodeCommand::Publish), 3) => broker.publish(&args[1], &args[2]),
            (Run::Node(NodeCommand::SPublish), 3) => broker.publish_to_shard(&args[1], &args[2]),
            _ => return Err("the relayed command is not PUBLISH or SPUBLISH".to_owned()),
        };
    }
    Ok(())
}
