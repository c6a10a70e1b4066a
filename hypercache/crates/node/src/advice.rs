//! Advice for fatal start-up errors. Lower layers report these errors in other situations too, so their messages cannot
//! include the advice. Each text is appended to the error's message, and is empty if the message already has the
//! advice.

use std::io;

use hypercache_cluster::ClusterError;
use hypercache_cluster::identity::IdentityError;
use hypercache_cluster::raft::RaftGroupError;
use hypercache_cluster::raft::file::LogError;
use hypercache_persistence::RecoveryError;
use hypercache_persistence_files::log::read::ReadError;
use hypercache_persistence_files::manifest::ManifestError;
use hypercache_telemetry::TelemetryError;
use hypercache_tls::TlsError;

/// For a thread or a descriptor that cannot be created.
pub const RESOURCES: &str =
    "; raise the limits on open files and processes (ulimit -n, ulimit -u), or lower --io-threads";
const NEWER: &str = "; start the newer version again, or use an empty --data-dir and restore a backup";
const RESTORE: &str = "; keep this data directory and start with an empty --data-dir. A cluster member then gets its \
                       replicated data from the other nodes; otherwise restore the data from a backup";
const DISK: &str = "; check the free space and the permissions of the data directory";

/// For a file in the data directory.
pub fn disk(error: &io::Error) -> &'static str {
    use io::ErrorKind::*;
    match error.kind() {
        PermissionDenied => {
            "; give the user that runs hypercache ownership of the data directory and its files"
        }
        ReadOnlyFilesystem => "; mount the data directory writable, or use another --data-dir",
        StorageFull | QuotaExceeded | FileTooLarge => "; free space on that disk, or enlarge it",
        NotFound | IsADirectory | NotADirectory | AlreadyExists | InvalidData | UnexpectedEof => RESTORE,
        _ => "; check the disk and the open file limit (ulimit -n), or use another --data-dir",
    }
}

pub fn recovery(error: &RecoveryError) -> &'static str {
    match error {
        RecoveryError::Disk { error, .. }
        | RecoveryError::Manifest(ManifestError::Disk { error, .. })
        | RecoveryError::Log(ReadError::Disk { error, .. }) => disk(error),
        RecoveryError::Manifest(ManifestError::Later { .. })
        | RecoveryError::Log(ReadError::Version { .. }) => NEWER,
        RecoveryError::Log(ReadError::OtherLog { .. }) => RESTORE,
        RecoveryError::TooEarly { .. }
        | RecoveryError::Forgotten { .. }
        | RecoveryError::ClusterStores { .. } => {
            ". No files were changed. If the node has already been recovered, remove --recover-to; its earlier files \
             are in set-aside/. Otherwise give --recover-to a later point, or restore an older backup into a new node"
        }
        RecoveryError::Store { .. } => {
            "; start with the configuration and the version that wrote this data directory, or use another --data-dir"
        }
        RecoveryError::Panicked => {
            "; keep the data directory for a bug report, and restore a backup into an empty --data-dir"
        }
        RecoveryError::Functions(_) => {
            "; check that the data directory is readable and writable, or restore a backup into an empty --data-dir"
        }
        RecoveryError::Snapshot(_) | RecoveryError::SetAside { .. } => DISK,
        RecoveryError::Manifest(ManifestError::Damaged { .. })
        | RecoveryError::Damaged { .. }
        | RecoveryError::Memory { .. }
        | RecoveryError::RecordInCluster => "",
    }
}

pub(super) fn cluster(error: &ClusterError) -> &'static str {
    match error {
        ClusterError::Identity(IdentityError::Disk { error, .. })
        | ClusterError::Raft(
            RaftGroupError::Identity(IdentityError::Disk { error, .. })
            | RaftGroupError::Log(LogError::Disk { error, .. }),
        ) => disk(error),
        ClusterError::Raft(RaftGroupError::Replace(..)) => DISK,
        ClusterError::Raft(RaftGroupError::Start(_)) => RESTORE,
        ClusterError::Identity(_) | ClusterError::Raft(_) => "",
        ClusterError::System(_) => RESOURCES,
    }
}

pub(super) fn tls(error: &TlsError) -> &'static str {
    match error {
        TlsError::File { problem, .. } if problem.starts_with("cannot be read") => "",
        TlsError::File { .. } => {
            "; --tls-cert-file, --tls-key-file and --tls-ca-cert-file take PEM files, such as those of scripts/certs.sh"
        }
        TlsError::Keys(_) => {
            "; use a certificate with its own private key, and the CA certificate that signed it"
        }
        TlsError::Rules(..) => "",
    }
}

pub(super) fn users(message: &str) -> &'static str {
    if message.contains("opening file") {
        "; create the file, which may be empty, and make it readable, or correct security.users_file"
    } else {
        "; correct this in the ACL file or the configuration"
    }
}

/// For telemetry that cannot start.
pub fn telemetry(error: &TelemetryError) -> &'static str {
    match error {
        TelemetryError::LogLevel { .. } => "; set --log-level to off, error, warn, info, debug or trace",
        TelemetryError::Endpoint { .. } => {
            "; correct or remove the settings under telemetry.tracing and telemetry.otlp"
        }
        TelemetryError::Thread(_) => RESOURCES,
        TelemetryError::AlreadyStarted | TelemetryError::Install(_) | TelemetryError::Buckets(_) => {
            "; this is a bug, please report it"
        }
    }
}

/// What an operator can do about an address that cannot be bound.
pub(crate) fn address(error: &io::Error) -> &'static str {
    match error.kind() {
        io::ErrorKind::AddrInUse => "stop the process that uses it, or choose another address",
        io::ErrorKind::PermissionDenied => "choose a port above 1023",
        _ => "choose an address of this machine",
    }
}
