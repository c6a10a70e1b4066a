//! Events about authentication, ACLs and other audited actions.

use std::net::SocketAddr;

use crate::catalogue;
use crate::changes::{ChangeEvent, ChangeKind};
use crate::event::events;

events! {
    INFO Audit ["authentication"] ["start"] success "authentication.succeeded"
    "Client {client} authenticated as user {user}"
    AuthenticationSucceeded<'a> {
        client: SocketAddr as "client.address",
        client_id: u64 as "hypercache.client.id",
        user: &'a str as "user.name",
        /// AUTH, HELLO or http.
        method: &'static str as "hypercache.authentication.method",
    } => |_e| catalogue::AUTHENTICATIONS.of(&["success"]).increment(1);

    WARN Audit ["authentication"] ["denied"] failure "authentication.failed"
    "Client {client} failed to authenticate" [" as user {user}"] " ({reason:#})"
    AuthenticationFailed<'a> {
        client: SocketAddr as "client.address",
        client_id: u64 as "hypercache.client.id",
        /// The requested user, if it exists.
        user: Option<&'a str> as "user.name",
        /// AUTH, HELLO or http.
        method: &'static str as "hypercache.authentication.method",
        /// One of: wrong_password, unknown_user, user_disabled, no_password_set, too_many_failures.
        reason: &'static str as "event.reason",
    } => |e| {
        let result = if e.reason == "too_many_failures" { "throttled" } else { "failure" };
        catalogue::AUTHENTICATIONS.of(&[result]).increment(1);
    };

    WARN Audit ["iam"] ["denied"] failure "command.denied"
    "{command} by user {user} was denied: the ACL does not allow the {reason}"
    CommandDenied<'a> {
        client: SocketAddr as "client.address",
        client_id: u64 as "hypercache.client.id",
        user: &'a str as "user.name",
        command: &'a str as "db.operation.name",
        /// One of: command, key, channel, database.
        reason: &'static str as "event.reason",
        /// One of: toplevel, multi, lua.
        scene: &'static str as "hypercache.acl.context",
    };

    /// A client ran FLUSHALL or FLUSHDB. In a cluster, the client's node and every leader log it.
    INFO Audit ["database"] ["deletion"] success "keys.flushed"
    "{command} by user {user}" [" ({client_name})"] " deleted {keys:#}" [" in store {database}"]
    KeysFlushed<'a> {
        command: &'a str as "db.operation.name",
        /// The store's index, for FLUSHDB.
        database: Option<&'a str> as "hypercache.store",
        /// The keys that this node has deleted as a leader; 0 while it follows a Redis primary.
        keys: u64 as "hypercache.keys",
        user: &'a str as "user.name",
        client: SocketAddr as "client.address",
        client_name: Option<&'a str> as "hypercache.client.name",
    }
    changes |it| ChangeEvent {
        keys: it.keys,
        store: it.database.map(str::to_owned),
        ..ChangeKind::Flush.of(it.command, it.command).by(it.client, it.client_name, it.user)
    };

    /// A client ran SWAPDB, SCRIPT FLUSH or CLIENT PAUSE, or changed the function libraries.
    INFO Audit ["configuration"] ["change"] success "server.changed"
    "User {user}" [" ({client_name})"] " ran {command}"
    ServerChanged<'a> {
        command: &'a str as "db.operation.name",
        user: &'a str as "user.name",
        client: SocketAddr as "client.address",
        client_name: Option<&'a str> as "hypercache.client.name",
    }
    changes |it| ChangeKind::Command.of(it.command, it.command).by(it.client, it.client_name, it.user);

    INFO Audit ["iam"] ["change"] success "user.changed"
    "User {user} set the ACL of" [" new{created}"] " user {target}"
    UserChanged<'a> {
        /// The user that was changed. `user` made the change.
        target: &'a str as "user.target.name",
        created: bool as "hypercache.acl.created",
        user: &'a str as "user.name",
        client: SocketAddr as "client.address",
    }
    changes |it| ChangeKind::Acl.of(it.target, &format!("ACL SETUSER {}", it.target)).by(it.client, None, it.user);

    INFO Audit ["iam"] ["deletion"] success "user.deleted"
    "User {user} deleted user {target}"
    UserDeleted<'a> {
        /// The user that was deleted. `user` deleted it.
        target: &'a str as "user.target.name",
        user: &'a str as "user.name",
        client: SocketAddr as "client.address",
    }
    changes |it| ChangeKind::Acl.of(it.target, &format!("ACL DELUSER {}", it.target)).by(it.client, None, it.user);

    INFO Audit ["iam"] ["change"] success "users.loaded"
    "User {user} loaded the ACL file, which defines {count} users"
    UsersLoaded<'a> {
        /// The number of users.
        count: usize as "hypercache.acl.users",
        user: &'a str as "user.name",
        client: SocketAddr as "client.address",
    }
    changes |it| ChangeKind::Acl.of("", "ACL LOAD").by(it.client, None, it.user);

    /// A cluster node's configuration or ACL file defines a user that the cluster has with other rules, or has
    /// deleted.
    WARN Node ["iam"] ["info"] failure "user.not_adopted"
    "This node's definition of user {target} was ignored; the cluster's applies"
    UserNotAdopted<'a> {
        target: &'a str as "user.target.name",
    };

    /// A node brought a function library that conflicts with the cluster's, was deleted there, or exceeds the size
    /// limit.
    WARN Node ["database"] ["info"] failure "library.not_adopted"
    "This node's version of function library {library} was set aside in {path}"
    LibraryNotAdopted<'a> {
        library: &'a str as "hypercache.script.name",
        /// The file with all libraries that the node had, as a payload for FUNCTION RESTORE.
        path: &'a str as "file.path",
    };

    /// A node is behind the cluster, or cannot apply the cluster's users or function libraries, or add its own to them.
    ERROR Node ["configuration"] ["error"] failure "metadata.not_applied"
    "This node cannot apply a cluster-wide change" [": {message}"]
    SharedStateFailed<'a> {
        message: &'a str as "error.message",
    };

    /// The users are unchanged.
    WARN Audit ["iam"] ["error"] failure "users.file_failed"
    "The ACL file cannot be read or written for user {user}" [": {message}"]
    UsersFileFailed<'a> {
        message: &'a str as "error.message",
        user: &'a str as "user.name",
        client: SocketAddr as "client.address",
    };
}
