//! The state that moves with a connection between I/O threads.

use std::sync::Arc;

use hypercache_diagnosis_workload::failures::LOSSES;
use hypercache_resp::request::Parser;
use hypercache_session::session::{Frontend, Port, Thread};
use hypercache_session::{Registration, Session};
use hypercache_telemetry::events::connection::{ClientDisconnected, ConnectionClosed, ConnectionOpened};
use hypercache_telemetry::{Event, Telemetry, nanoseconds};

use crate::Shared;
use crate::assignments::Assignment;
use crate::connection::end_reason::EndReason;
use crate::connection::measuring::FIRST_DEFERRED_BATCHES;

/// An accepted client.
pub(crate) struct Admission {
    pub registration: Registration,
    pub port: Port,
    pub assignment: Assignment,
}

/// A connection that owes no reply, without its socket.
pub(crate) struct ConnectionState {
    pub session: Session,
    pub assignment: Assignment,
    pub(super) parser: Parser,
    /// An incomplete request.
    pub(super) pending: Vec<u8>,
    pub(super) deferred_batches: u8,
    pub(super) closing: Closing,
}

impl ConnectionState {
    /// Logs the new connection. The state is boxed, because a task reserves space for everything that is passed to it.
    pub fn begin(Admission { registration, port, assignment }: Admission, shared: &Shared) -> Box<Self> {
        let client = Arc::clone(registration.client());
        ConnectionOpened { protocol: "resp", client: client.address, client_id: client.id }.emit();
        let mut session =
            Session::new(client, Frontend::Resp, shared.node.authenticator.anonymous(), rand::random());
        (session.port, session.thread) = (port, Thread::Shared);
        session.defers = shared.node.durability.can_delay();
        let deferred_batches = if session.defers { FIRST_DEFERRED_BATCHES } else { 0 };
        let closing =
            Closing { registration, telemetry: shared.node.telemetry.clone(), end_reason: EndReason::Error };
        Box::new(Self {
            session,
            assignment,
            parser: Parser::default(),
            pending: Vec::new(),
            deferred_batches,
            closing,
        })
    }
}

/// Unregisters the client and logs the reason when dropped.
pub(super) struct Closing {
    registration: Registration,
    telemetry: Telemetry,
    pub end_reason: EndReason,
}

impl Closing {
    #[cold]
    fn log_exceeded_limit(&self) {
        let client = self.registration.client();
        let (name, user) = (client.labels().short_name().map(str::to_owned), client.user());
        let channel = self.telemetry.redaction().key(client.meter.channel().as_deref());
        ClientDisconnected {
            client: client.address,
            client_id: client.id,
            name: name.as_deref(),
            user: user.as_deref(),
            reason: self.end_reason.label(),
            channel: channel.value().as_deref(),
        }
        .emit();
    }
}

impl Drop for Closing {
    fn drop(&mut self) {
        let client = self.registration.client();
        ConnectionClosed {
            protocol: "resp",
            client: client.address,
            client_id: client.id,
            reason: self.end_reason.label(),
            duration_ns: nanoseconds(client.since.elapsed()),
            commands: client.traffic().commands,
        }
        .emit();
        if self.end_reason == EndReason::QueryBuffer || LOSSES.contains(&self.end_reason.label()) {
            self.log_exceeded_limit();
        }
        self.registration.clients().note_end(client, self.end_reason.label());
    }
}
