//! Pub/Sub commands.

use std::sync::Arc;

use hypercache_cluster_routing::Router;
use hypercache_command::spec::{Access, Flags, Group, Merge, NodeCommand, Route, Run, SessionCommand, Spec};
use hypercache_command::{Flow, ReplyError};
use hypercache_resp::{Args, ReplyWriter};
use hypercache_session::pending_commit::PendingCommit;
use hypercache_session::pubsub::broker::Subscriptions;
use hypercache_session::topics::Topic;
use hypercache_telemetry::Event;
use hypercache_telemetry::events::connection::LimitReached;

use crate::handler::{Context, Handler, Outcome};

pub const COMMANDS: &[Spec] = &[
    subscription("PSUBSCRIBE", -2, SessionCommand::PSubscribe, &Handler::new(subscribe))
        .with(Flags::SENTINEL)
        .doc(
            "2.0.0",
            "Listens for messages published to channels that match one or more patterns.",
            "pattern [pattern ...]",
            "O(N) where N is the number of patterns to subscribe to",
        ),
    broadcast("PUBLISH", 3, Merge::Sum, &Handler::new(publish::<false>))
        .node_tag(NodeCommand::Publish)
        .with(Flags::FAST.and(Flags::MAY_REPLICATE))
        .doc(
            "2.0.0",
            "Posts a message to a channel.",
            "channel message",
            "O(N+M) where N is the number of clients subscribed to the receiving channel and M is the \
             number of patterns",
        ),
    Spec::container("PUBSUB", Group::PubSub, PUBSUB)
        .container_doc("2.8.0", "A container for Pub/Sub commands."),
    subscription("PUNSUBSCRIBE", -1, SessionCommand::PUnsubscribe, &Handler::new(unsubscribe))
        .with(Flags::SENTINEL)
        .doc(
            "2.0.0",
            "Stops listening to messages published to channels that match one or more patterns.",
            "[pattern [pattern ...]]",
            "O(N) where N is the number of patterns to unsubscribe",
        ),
    broadcast("SPUBLISH", 3, Merge::Sum, &Handler::new(publish::<true>))
        .node_tag(NodeCommand::SPublish)
        .with(Flags::FAST.and(Flags::MAY_REPLICATE))
        .access(Access::NOT_KEY)
        .doc(
            "7.0.0",
            "Posts a message to a shard channel.",
            "shardchannel message",
            "O(N) where N is the number of clients subscribed to the receiving shard channel",
        ),
    subscription("SSUBSCRIBE", -2, SessionCommand::SSubscribe, &Handler::new(subscribe))
        .access(Access::NOT_KEY)
        .doc(
            "7.0.0",
            "Listens for messages published to shard channels.",
            "shardchannel [shardchannel ...]",
            "O(N) where N is the number of shard channels to subscribe to",
        ),
    subscription("SUBSCRIBE", -2, SessionCommand::Subscribe, &Handler::new(subscribe))
        .with(Flags::SENTINEL)
        .doc(
            "2.0.0",
            "Listens for messages published to channels.",
            "channel [channel ...]",
            "O(N) where N is the number of channels to subscribe to",
        ),
    subscription("SUNSUBSCRIBE", -1, SessionCommand::SUnsubscribe, &Handler::new(unsubscribe))
        .access(Access::NOT_KEY)
        .doc(
            "7.0.0",
            "Stops listening to messages posted to shard channels.",
            "[shardchannel [shardchannel ...]]",
            "O(N) where N is the number of shard channels to unsubscribe",
        ),
    subscription("UNSUBSCRIBE", -1, SessionCommand::Unsubscribe, &Handler::new(unsubscribe))
        .with(Flags::SENTINEL)
        .doc(
            "2.0.0",
            "Stops listening to messages posted to channels.",
            "[channel [channel ...]]",
            "O(N) where N is the number of channels to unsubscribe",
        ),
];

const PUBSUB: &[Spec] = &[
    broadcast("CHANNELS", -2, Merge::Distinct, &Handler::new(channels::<false>)).doc(
        "2.8.0",
        "Returns the active channels.",
        "[pattern]",
        "O(N) where N is the number of active channels",
    ),
    Spec::help("6.2.0").group(Group::PubSub).with(Flags::HTTP),
    broadcast("NUMPAT", 2, Merge::Sum, &Handler::new(count_patterns))
        .node_tag(NodeCommand::PubSubNumPat)
        .doc("2.8.0", "Returns a count of unique pattern subscriptions.", "", "O(1)"),
    broadcast("NUMSUB", -2, Merge::Tally, &Handler::new(subscribers::<false>)).doc(
        "2.8.0",
        "Returns a count of subscribers to channels.",
        "[channel [channel ...]]",
        "O(N) where N is the number of requested channels",
    ),
    broadcast("SHARDCHANNELS", -2, Merge::Distinct, &Handler::new(channels::<true>)).doc(
        "7.0.0",
        "Returns the active shard channels.",
        "[pattern]",
        "O(N) where N is the number of active shard channels",
    ),
    broadcast("SHARDNUMSUB", -2, Merge::Tally, &Handler::new(subscribers::<true>)).doc(
        "7.0.0",
        "Returns the count of subscribers of shard channels.",
        "[shardchannel [shardchannel ...]]",
        "O(N) where N is the number of requested shard channels",
    ),
];

const fn subscription(
    name: &'static str,
    arity: i16,
    tag: SessionCommand,
    handler: &'static Handler,
) -> Spec {
    Spec::session(name, arity, handler)
        .session_tag(tag)
        .group(Group::PubSub)
        .with(Flags::PUBSUB.and(Flags::SUBSCRIBED))
}

const fn broadcast(name: &'static str, arity: i16, merge: Merge, handler: &'static Handler) -> Spec {
    Spec::node(name, arity, handler)
        .group(Group::PubSub)
        .with(Flags::HTTP.and(Flags::PUBSUB))
        .route(Route::Members(merge))
}

const TOO_MANY: ReplyError =
    ReplyError::err("too many subscriptions for this client (network.max_subscriptions)");

/// What the called command subscribes to or unsubscribes from.
fn topic(cx: &Context<'_>) -> Topic {
    match cx.call.command.spec.run {
        Run::Session(SessionCommand::PSubscribe | SessionCommand::PUnsubscribe) => Topic::Pattern,
        Run::Session(SessionCommand::SSubscribe | SessionCommand::SUnsubscribe) => Topic::Shard,
        _ => Topic::Channel,
    }
}

/// The message types that confirm subscribing and unsubscribing.
fn words(topic: Topic) -> (&'static str, &'static str) {
    match topic {
        Topic::Channel => ("subscribe", "unsubscribe"),
        Topic::Pattern => ("psubscribe", "punsubscribe"),
        Topic::Shard => ("ssubscribe", "sunsubscribe"),
    }
}

/// `SUBSCRIBE`, `PSUBSCRIBE` and `SSUBSCRIBE`. Confirms each name, or subscribes to none if the client would exceed its
/// limit.
fn subscribe(cx: &mut Context<'_>, args: Args<'_>, reply: &mut ReplyWriter) -> Outcome {
    let topic = topic(cx);
    let (client, client_id) = (cx.session.client.address, cx.session.client.id);
    let broker = cx.node.broker_for(cx.session);
    let (subscriptions, names) = (Subscriptions::of(cx.session, broker), args.from(1));
    if !subscriptions.can_add(names.len()) {
        LimitReached { client, client_id, reason: "subscriptions" }.emit();
        return Err(TOO_MANY);
    }
    subscriptions.admit(topic, names.iter())?;
    for name in names.iter() {
        subscriptions.add(topic, name);
        confirm(words(topic).0, Some(name), subscriptions.count(topic), reply);
    }
    Ok(Flow::Continue)
}

/// `UNSUBSCRIBE`, `PUNSUBSCRIBE` and `SUNSUBSCRIBE`. Without names, it unsubscribes from all. Pending messages are
/// delivered before the confirmation.
fn unsubscribe(cx: &mut Context<'_>, args: Args<'_>, reply: &mut ReplyWriter) -> Outcome {
    let topic = topic(cx);
    let (client, alone) = (Arc::clone(&cx.session.client), !cx.session.in_transaction);
    let broker = cx.node.broker_for(cx.session);
    let subscriptions = Subscriptions::of(cx.session, broker);
    let named: Vec<Box<[u8]>> = match args.len() {
        1 => subscriptions.names(topic),
        _ => args.from(1).iter().map(Into::into).collect(),
    };
    if named.is_empty() {
        confirm(words(topic).1, None, subscriptions.count(topic), reply);
    }
    for name in named {
        subscriptions.remove(topic, &name);
        // Messages cannot appear inside the reply to `EXEC`, so in a transaction they follow that reply.
        if alone && client.mailbox.waiting_bytes() > 0 {
            reply.messages(&client.mailbox.take());
        }
        confirm(words(topic).1, Some(&name), subscriptions.count(topic), reply);
    }
    Ok(Flow::Continue)
}

fn confirm(word: &str, name: Option<&[u8]>, count: usize, reply: &mut ReplyWriter) {
    reply.push(3);
    reply.bulk(word);
    reply.optional(name, ReplyWriter::bulk);
    reply.count(count);
}

/// `PUBLISH` and `SPUBLISH`. In a cluster, routing has already sent a top-level command to every node. In a transaction
/// or script, this node relays the message and takes the other nodes' receivers from its mirror.
fn publish<const SHARD: bool>(cx: &mut Context<'_>, args: Args<'_>, reply: &mut ReplyWriter) -> Outcome {
    let (channel, payload) = (&args[1], &args[2]);
    let is_nested = is_nested(cx);
    if let Some(streams) = cx.node.registry.streams().filter(|_| is_nested || cx.session.awaits_replicas()) {
        // A subscriber must be able to read the writes that precede the message.
        streams.suspend_replica_reads();
    }
    let receivers = if is_nested {
        let topic = if SHARD { Topic::Shard } else { Topic::Channel };
        let local = cx.node.broker.announce(topic, channel, payload);
        let all =
            cx.node.router.as_ref().map_or(local, |router| router.count_receivers(topic, channel, local));
        // Hold the publisher's reply until every counted subscriber has the message.
        cx.session.await_commit(PendingCommit { has_messages: all > local, ..PendingCommit::default() });
        all
    } else {
        cx.node.registry.feed.append_global(args.iter());
        if SHARD {
            cx.node.broker.publish_to_shard(channel, payload)
        } else {
            cx.node.broker.publish(channel, payload)
        }
    };
    reply.count(receivers);
    Ok(Flow::Continue)
}

fn is_nested(cx: &Context<'_>) -> bool {
    cx.session.in_transaction || cx.session.in_script
}

/// The router, if the command must add the other nodes' subscribers itself. Otherwise routing has sent the command to
/// every node.
fn mirror<'a>(cx: &Context<'a>) -> Option<&'a Router> {
    cx.node.router.as_deref().filter(|_| is_nested(cx))
}

/// The names that have subscribers on this node or, with a router, on any node.
fn active(
    cx: &Context<'_>,
    router: Option<&Router>,
    topic: Topic,
    pattern: Option<&[u8]>,
) -> Result<Vec<Box<[u8]>>, ReplyError> {
    let mut names = cx.node.broker.active(topic, pattern);
    if let Some(router) = router {
        router.each_remote_table(topic, |table| names.append(&mut table.active(topic, pattern)))?;
        names.sort_unstable();
        names.dedup();
    }
    Ok(names)
}

/// `PUBSUB CHANNELS` and `SHARDCHANNELS`.
fn channels<const SHARD: bool>(cx: &mut Context<'_>, args: Args<'_>, reply: &mut ReplyWriter) -> Outcome {
    let topic = if SHARD { Topic::Shard } else { Topic::Channel };
    if args.len() > 3 {
        let subcommand = String::from_utf8_lossy(&args[1]).to_lowercase();
        return Err(ReplyError::arity(&format!("pubsub|{subcommand}")));
    }
    reply.strings(active(cx, mirror(cx), topic, args.get(2))?);
    Ok(Flow::Continue)
}

/// `PUBSUB NUMSUB` and `SHARDNUMSUB`.
fn subscribers<const SHARD: bool>(cx: &mut Context<'_>, args: Args<'_>, reply: &mut ReplyWriter) -> Outcome {
    let topic = if SHARD { Topic::Shard } else { Topic::Channel };
    let named = args.from(2);
    let mut counts: Vec<_> =
        named.iter().map(|name| (name, cx.node.broker.subscribers(topic, name))).collect();
    if let Some(router) = mirror(cx) {
        router.each_remote_table(topic, |table| {
            counts.iter_mut().for_each(|(name, count)| *count += table.subscribers(topic, name));
        })?;
    }
    reply.array(2 * counts.len());
    for (name, count) in counts {
        reply.bulk(name);
        reply.count(count);
    }
    Ok(Flow::Continue)
}

/// `PUBSUB NUMPAT`. A pattern counts once even if several nodes have it, so a top-level command uses the mirror too.
fn count_patterns(cx: &mut Context<'_>, _: Args<'_>, reply: &mut ReplyWriter) -> Outcome {
    let is_for_cluster = is_nested(cx) || !cx.session.for_peer && !cx.session.redirected();
    reply.count(match cx.node.router.as_deref().filter(|_| is_for_cluster) {
        None => cx.node.broker.count_active(Topic::Pattern),
        router => active(cx, router, Topic::Pattern, None)?.len(),
    });
    Ok(Flow::Continue)
}
