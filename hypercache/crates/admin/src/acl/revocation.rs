//! Finds the subscriptions and blocked commands that a user may no longer have after an ACL change.

use std::sync::Arc;

use hypercache_security::acl::access::channel_is_among;
use hypercache_security::acl::{Account, Denial, Scope, User, access};
use hypercache_security::authenticator::Denied;
use hypercache_session::pubsub::Broker;
use hypercache_session::tally::Tally;
use hypercache_session::topics::{TOPICS, Topic};
use hypercache_session::{Client, Clients};
use hypercache_store::Registry;

/// The user's clients that are subscribed to a channel or pattern that the new rules forbid.
pub fn subscribers(name: &str, before: &Account, after: &Account, brokers: [&Broker; 2]) -> Vec<Arc<Client>> {
    if after.selectors().iter().any(|selector| selector.channels().is_none()) {
        return Vec::new();
    }
    let patterns = |account: &Account| -> Vec<Box<[u8]>> {
        account.selectors().iter().filter_map(|selector| selector.channels()).flatten().cloned().collect()
    };
    let allowed = patterns(after);
    let had_all = before.selectors().iter().any(|selector| selector.channels().is_none());
    if !had_all && patterns(before).iter().all(|pattern| allowed.contains(pattern)) {
        return Vec::new();
    }
    let mut found: Vec<Arc<Client>> = Vec::new();
    for (broker, topic) in brokers.into_iter().flat_map(|broker| TOPICS.map(|topic| (broker, topic))) {
        broker.each(topic, |channel, client| {
            if client.has_user(|user| user == name)
                && !channel_is_among(&allowed, channel, topic == Topic::Pattern)
            {
                found.push(Arc::clone(client));
            }
        });
    }
    found
}

/// Fails the user's blocked commands that the new rules forbid. Redis does so only when a key becomes ready.
pub fn fail_blocked(user: &User, clients: &Clients, registry: &Registry) {
    let name = user.identity.name();
    if clients.pool.tally(Tally::Blocked) == 0 {
        return;
    }
    for client in clients.matching(|client| client.has_user(|user| *user == **name)) {
        let Some(parked) = client.parked() else { continue };
        let (call, scope) = (parked.call(), Scope { registry: Some(registry), selected: client.store() });
        if let Err(denial) = access::check(&user.account, call.command, call.args, scope)
            && denial != Denial::NoIndex
        {
            parked.refuse(&Denied::Rules(denial).reply(name, &call));
        }
    }
}
