//! Answers whatever arrives with `+OK`, on one thread: no server can be faster on the same system calls. For `scripts/bench.sh sockets`.
//!
//! `bare_server plain|ring --port PORT`. As a node does, it reads from all sockets that are ready and then sends to all: `plain` with a system
//! call for each, `ring` with one of io_uring for all. Clients have to send one short request at a time.

#![expect(unsafe_code, reason = "io_uring is handed pointers")]

use std::collections::HashMap;
use std::io;
use std::io::Read;
use std::io::Write;
use std::os::fd::AsRawFd;

use io_uring::IoUring;
use io_uring::opcode;
use io_uring::squeue::Entry;
use io_uring::types::Fd;
use mio::Events;
use mio::Interest;
use mio::Poll;
use mio::Token;
use mio::net::TcpListener;
use mio::net::TcpStream;

const OK: &[u8] = b"+OK\r\n";
/// Sockets in one round.
const ROUND: usize = 256;
const REQUEST_BYTES: usize = 1024;
const LISTENER: Token = Token(0);
/// Of `recv(2)`.
const MSG_DONTWAIT: i32 = 0x40;

type Buffers = [[u8; REQUEST_BYTES]];

fn main() -> io::Result<()> {
    let words: Vec<String> = std::env::args().collect();
    let usage = || io::Error::other("usage: bare_server plain|ring --port PORT");
    let port: u16 = words.get(3).and_then(|port| port.parse().ok()).ok_or_else(usage)?;
    let mut ring = match words[1].as_str() {
        "plain" => None,
        "ring" => Some(IoUring::builder().setup_single_issuer().setup_coop_taskrun().build(ROUND as u32)?),
        _ => return Err(usage()),
    };
    let (mut poll, mut events) = (Poll::new()?, Events::with_capacity(ROUND));
    let mut listener = TcpListener::bind(([127, 0, 0, 1], port).into())?;
    poll.registry().register(&mut listener, LISTENER, Interest::READABLE)?;
    let (mut sockets, buffers) = (HashMap::new(), vec![[0; REQUEST_BYTES]; ROUND].leak());
    // Linux counts the users of a descriptor only in a process with threads, which every real server is.
    std::thread::spawn(std::thread::park);
    loop {
        match poll.poll(&mut events, None) {
            Err(error) if error.kind() == io::ErrorKind::Interrupted => continue,
            polled => polled?,
        }
        for event in events.iter().filter(|event| event.is_read_closed()) {
            sockets.remove(&event.token());
        }
        let ready = events.iter().filter_map(|event| sockets.get(&event.token())).collect();
        match &mut ring {
            Some(ring) => answer_by_ring(ring, ready, buffers)?,
            None => answer(ready, buffers),
        }
        while events.iter().any(|event| event.token() == LISTENER)
            && let Ok((mut socket, peer)) = listener.accept()
        {
            socket.set_nodelay(true)?;
            let token = Token(peer.port().into());
            poll.registry().register(&mut socket, token, Interest::READABLE)?;
            sockets.insert(token, socket);
        }
    }
}

fn answer(mut ready: Vec<&TcpStream>, buffers: &mut Buffers) {
    ready.retain_mut(|socket| socket.read(&mut buffers[0]).is_ok_and(|read| read > 0));
    // A client that has gone is noticed in the next round.
    ready.into_iter().for_each(|mut socket| drop(socket.write(OK)));
}

fn answer_by_ring(ring: &mut IoUring, ready: Vec<&TcpStream>, buffers: &mut Buffers) -> io::Result<()> {
    let mut submit = |entries: Vec<Entry>| -> io::Result<Vec<Fd>> {
        // SAFETY: the buffers are never freed, nor looked at, and all is complete before a socket is closed.
        unsafe { ring.submission().push_multiple(&entries) }.map_err(io::Error::other)?;
        ring.submit_and_wait(entries.len())?;
        Ok(ring
            .completion()
            .filter(|done| done.result() > 0)
            .map(|done| Fd(done.user_data() as i32))
            .collect())
    };
    let reads = ready.into_iter().zip(buffers).map(|(socket, buffer)| {
        let read = opcode::Recv::new(Fd(socket.as_raw_fd()), buffer.as_mut_ptr(), REQUEST_BYTES as u32);
        read.flags(MSG_DONTWAIT).build().user_data(socket.as_raw_fd() as u64)
    });
    let asking = submit(reads.collect())?;
    let send = |socket| opcode::Send::new(socket, OK.as_ptr(), OK.len() as u32).build();
    submit(asking.into_iter().map(send).collect()).map(drop)
}
