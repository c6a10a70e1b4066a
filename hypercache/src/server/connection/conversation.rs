//! What a connection has from its opening to its end, whichever thread serves it.

use std::sync::Arc;

use crate::client::Registration;
use crate::client::Session;
use crate::client::session::Frontend;
use crate::resp::request::Parser;
use crate::server::Shared;
use crate::server::connection::ending::Ending;
use crate::server::seating::Seat;
use crate::telemetry::Event;
use crate::telemetry::events::connection::ConnectionClosed;
use crate::telemetry::events::connection::ConnectionOpened;
use crate::telemetry::nanoseconds;

/// A client that was let in.
pub(in crate::server) struct Admission {
    /// Its place among the connected.
    pub registration: Registration,
    /// It came by the cluster port.
    pub redirected: bool,
    /// Tells which thread serves it.
    pub seat: Seat,
}

/// A connection that owes no reply, without its socket.
pub(in crate::server) struct Conversation {
    pub session: Session,
    pub seat: Seat,
    pub(super) parser: Parser,
    /// The beginning of a request.
    pub(super) pending: Vec<u8>,
    pub(super) closing: Closing,
}

impl Conversation {
    /// Tells that a connection is open. In a box: tasks have room for all that they were ever handed.
    pub fn begin(Admission { registration, redirected, seat }: Admission, shared: &Shared) -> Box<Self> {
        let client = Arc::clone(registration.client());
        ConnectionOpened { protocol: "resp", client: client.address, client_id: client.id }.emit();
        let mut session =
            Session::new(client, Frontend::Resp, shared.authenticator.anonymous(), rand::random());
        session.redirected = redirected;
        let closing = Closing { registration, ending: Ending::Error };
        Box::new(Self { session, seat, parser: Parser::default(), pending: Vec::new(), closing })
    }
}

/// A connection's place among the connected, and why it is given up.
pub(super) struct Closing {
    registration: Registration,
    pub ending: Ending,
}

impl Drop for Closing {
    fn drop(&mut self) {
        let client = self.registration.client();
        ConnectionClosed {
            protocol: "resp",
            client: client.address,
            client_id: client.id,
            reason: self.ending.label(),
            duration_ns: nanoseconds(client.since.elapsed()),
            commands: client.traffic().commands,
        }
        .emit();
    }
}
