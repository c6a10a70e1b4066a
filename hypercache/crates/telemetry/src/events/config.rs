//! Events about configuration changes and warnings.

use std::net::SocketAddr;

use crate::catalogue;
use crate::changes::ChangeEvent;
use crate::event::events;

events! {
    /// The values of secrets are never logged.
    INFO Audit ["configuration"] ["change"] success "config.changed"
    "User {user} changed {name} from {old} to {new}"
    ConfigChanged<'a> {
        name: &'a str as "hypercache.config.name",
        old: &'a str as "hypercache.config.old",
        new: &'a str as "hypercache.config.new",
        user: &'a str as "user.name",
        client: SocketAddr as "client.address",
    }
    changes |it| ChangeEvent::config(it.name, it.old, it.new).by(it.client, None, it.user)
    => |_e| catalogue::CONFIG_CHANGES.of(&[]).increment(1);

    INFO Audit ["configuration"] ["change"] success "mute.changed"
    "User {user} set the mute of {kind} findings to {duration_ns}"
    MuteChanged<'a> {
        kind: &'a str as "hypercache.finding.kind",
        /// 0 if it was unmuted.
        duration_ns: u64 as "event.duration",
        user: &'a str as "user.name",
        client: SocketAddr as "client.address",
    };

    /// Logged at startup. The values of secrets are never logged.
    INFO Node ["configuration"] ["info"] success "config.overridden"
    "{name} is {new}, as a command has set it, instead of the configured {old}"
    ConfigOverridden<'a> {
        name: &'a str as "hypercache.config.name",
        old: &'a str as "hypercache.config.old",
        new: &'a str as "hypercache.config.new",
    };

    /// The configuration is valid, but probably not what the operator intended.
    WARN Node ["configuration"] ["info"] unknown "config.warned"
    "The configuration" [" of {name}"] " needs attention" [": {message}"]
    ConfigWarned<'a> {
        /// The setting, if the warning is about one.
        name: &'a str as "hypercache.config.name",
        message: &'a str as "error.message",
    };

    WARN Audit ["configuration"] ["denied"] failure "config.change_refused"
    "A configuration change" [" of {name}"] " by user {user} was rejected" [": {message}"]
    ConfigChangeRefused<'a> {
        /// The setting, if it exists.
        name: &'a str as "hypercache.config.name",
        message: &'a str as "error.message",
        user: &'a str as "user.name",
        client: SocketAddr as "client.address",
    };
}
