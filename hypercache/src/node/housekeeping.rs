//! What is done once a second: notes of what rates and peaks are made from, and clients that keep a place for nothing.

use std::sync::Arc;
use std::time::Duration;

use crate::admin::NodeState;
use crate::client::Client;
use crate::client::CloseReason;
use crate::client::timing::Pace;

/// Goes on until it is given up.
pub async fn keep_house(state: Arc<NodeState>) {
    let mut second = tokio::time::interval(Duration::from_secs(1));
    let mut pace = Pace::begin();
    loop {
        second.tick().await;
        pace.keep();
        if !state.settings.housekeeping() {
            continue;
        }
        state.tick();
        let cut = |why: CloseReason, whom: &dyn Fn(&Client) -> bool| {
            state.clients.all().iter().filter(|client| whom(client)).for_each(|client| client.cut(why));
        };
        let patience = state.config.security.auth_timeout;
        if !patience.is_zero() && state.authenticator.required() {
            cut(CloseReason::Unauthenticated, &|client| {
                client.since.elapsed() > patience && client.user().is_none()
            });
        }
        if let Some(timeout) = state.settings.idle_timeout() {
            // Whoever has subscribed or waits for a reply waits for others and is not idle.
            let waits = |client: &Client| {
                client.subscriptions.any() || client.is_replica() || client.parked().is_some()
            };
            cut(CloseReason::Idle, &|client| client.idle() > timeout && !waits(client));
        }
    }
}
