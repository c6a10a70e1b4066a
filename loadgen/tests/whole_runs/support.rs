//! A mock RESP server with fault injection, and helpers that run loadgen.

use std::collections::{BTreeMap, HashMap};
use std::io::{Read, Write};
use std::net::{Shutdown, SocketAddr, TcpListener, TcpStream};
use std::process::{Command, Stdio};
use std::sync::{Arc, OnceLock};
use std::thread;
use std::time::Duration;

use bytes::Bytes;
use hypercache_resp::Protocol;
use hypercache_resp::frame::{Frame, FrameLimits, decode};
use hypercache_resp::slot::slot_of;
use parking_lot::Mutex;

/// The faults to inject. Each number is the count of data commands after which the fault occurs.
#[derive(Debug, Clone, Copy, Default)]
pub struct Behaviour {
    pub password: Option<&'static str>,
    /// Stalls the whole server once, for this long.
    pub stall: Option<(u64, Duration)>,
    /// Drops the connection once, in the middle of a pipeline.
    pub cut: Option<u64>,
    /// Stops the server permanently.
    pub die: Option<u64>,
    /// Deletes all keys once.
    pub forget: Option<u64>,
    /// From then on, `GET` returns a key's previous value if it has one.
    pub stale: Option<u64>,
}

/// The server's threads run until the test process exits.
#[derive(Debug)]
pub struct Server {
    pub addr: SocketAddr,
    state: Arc<State>,
}

#[derive(Debug)]
struct State {
    behaviour: Behaviour,
    /// In a two-node cluster: the half of the slots that this server owns, and the other server's address.
    half: OnceLock<(u16, SocketAddr)>,
    data: Mutex<Data>,
}

#[derive(Debug, Default)]
struct Data {
    keys: HashMap<Bytes, Bytes>,
    /// The previous value of each key.
    before: HashMap<Bytes, Bytes>,
    /// Commands seen, by name.
    seen: BTreeMap<String, u64>,
    commands: u64,
    dead: bool,
    streams: Vec<TcpStream>,
}

impl Server {
    pub fn start(behaviour: Behaviour) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").expect("a free port");
        let addr = listener.local_addr().expect("a bound socket has an address");
        let state = Arc::new(State { behaviour, half: OnceLock::new(), data: Mutex::default() });
        let shared = Arc::clone(&state);
        thread::spawn(move || {
            for stream in listener.incoming().flatten() {
                let state = Arc::clone(&shared);
                if state.data.lock().dead {
                    return;
                }
                state.data.lock().streams.push(stream.try_clone().expect("a second handle"));
                thread::spawn(move || serve(&state, stream));
            }
        });
        Self { addr, state }
    }

    /// Starts two servers that own half of the slots each. They return a wrong slot map, so clients must follow
    /// redirects.
    pub fn cluster() -> [Self; 2] {
        let servers = [0, 1].map(|_| Self::start(Behaviour::default()));
        for (half, server) in (0..2).zip(&servers) {
            let other = servers[1 - usize::from(half)].addr;
            server.state.half.set((half, other)).expect("it is set once");
        }
        servers
    }

    pub fn keys(&self) -> usize {
        self.state.data.lock().keys.len()
    }

    /// The number of times a command was received.
    pub fn seen(&self, name: &str) -> u64 {
        self.state.data.lock().seen.get(name).copied().unwrap_or(0)
    }
}

fn serve(state: &State, mut stream: TcpStream) {
    let (mut input, mut out, mut chunk) = (Vec::new(), Vec::new(), vec![0; 64 * 1024]);
    let mut authenticated = state.behaviour.password.is_none();
    loop {
        let read = match stream.read(&mut chunk) {
            Ok(0) | Err(_) => return,
            Ok(read) => read,
        };
        input.extend_from_slice(&chunk[..read]);
        let mut used = 0;
        while let Ok(Some((request, length))) = decode(&input[used..], &FrameLimits::default()) {
            used += length;
            let Some(reply) = state.reply_to(&words(request), &mut authenticated) else {
                stream.write_all(&out).ok();
                stream.shutdown(Shutdown::Both).ok();
                return;
            };
            reply.encode(Protocol::Resp2, &mut out);
        }
        input.drain(..used);
        if stream.write_all(&out).is_err() {
            return;
        }
        out.clear();
    }
}

fn words(request: Frame) -> Vec<Bytes> {
    let Frame::Array(items) = request else { panic!("a request is an array") };
    let word =
        |item| if let Frame::Bulk(word) = item { word } else { panic!("an argument is a bulk string") };
    items.into_iter().map(word).collect()
}

impl State {
    /// `None` drops the connection.
    fn reply_to(&self, words: &[Bytes], authenticated: &mut bool) -> Option<Frame> {
        let data = &mut *self.data.lock();
        let name = String::from_utf8_lossy(&words[0]).into_owned();
        *data.seen.entry(name.clone()).or_default() += 1;
        if matches!(name.as_str(), "GET" | "SET" | "MGET") {
            data.commands += 1;
        }
        if let Some((half, other)) = self.half.get() {
            if name == "CLUSTER" {
                return Some(slots(*half, *other));
            }
            let keyed = matches!(name.as_str(), "GET" | "SET" | "DEL");
            let slot = words.get(1).map_or(0, |key| slot_of(key));
            if keyed && slot / 8192 != *half {
                return Some(Frame::Error(format!("MOVED {slot} {other}").into()));
            }
        }
        let number = data.commands;
        if let Some((after, time)) = self.behaviour.stall
            && number == after
        {
            data.commands += 1;
            // The lock is held, so this stalls the whole server.
            thread::sleep(time);
        }
        if self.behaviour.forget == Some(number) {
            data.commands += 1;
            data.keys.clear();
        }
        if self.behaviour.cut == Some(number) {
            data.commands += 1;
            return None;
        }
        if self.behaviour.die.is_some_and(|after| number >= after) {
            data.dead = true;
            for stream in data.streams.drain(..) {
                stream.shutdown(Shutdown::Both).ok();
            }
            return None;
        }
        if let Some(password) = self.behaviour.password {
            match name.as_str() {
                "AUTH" if words.last().is_some_and(|word| word == password) => *authenticated = true,
                "AUTH" => return Some(error("WRONGPASS invalid username-password pair")),
                _ if !*authenticated => return Some(error("NOAUTH Authentication required.")),
                _ => {}
            }
        }
        if self.behaviour.stale.is_some_and(|after| number >= after)
            && let ("GET", Some(before)) = (name.as_str(), words.get(1).and_then(|key| data.before.get(key)))
        {
            return Some(Frame::Bulk(before.clone()));
        }
        Some(data.execute(&name, &words[1..]))
    }
}

impl Data {
    fn execute(&mut self, name: &str, arguments: &[Bytes]) -> Frame {
        let find = |key: &Bytes| self.keys.get(key).cloned().map_or(Frame::Null, Frame::Bulk);
        match (name, arguments) {
            ("AUTH", [user, _]) if user == "nobody" => error("WRONGPASS invalid username-password pair"),
            ("PING" | "AUTH" | "SELECT" | "HELLO", _) => Frame::Simple(Bytes::from_static(b"OK")),
            ("GET", [key]) => find(key),
            ("MGET", keys) => Frame::Array(keys.iter().map(find).collect()),
            ("SET", [key, _, condition, ..]) if condition == "NX" && self.keys.contains_key(key) => {
                Frame::Null
            }
            ("SET", [key, _, condition, held]) if condition == "IFEQ" && self.keys.get(key) != Some(held) => {
                Frame::Null
            }
            ("SET", [key, value, ..]) => {
                if let Some(before) = self.keys.insert(key.clone(), value.clone()) {
                    self.before.insert(key.clone(), before);
                }
                Frame::Simple(Bytes::from_static(b"OK"))
            }
            ("DEL", [key]) => Frame::Integer(self.keys.remove(key).is_some().into()),
            ("LPUSH", _) => error("WRONGTYPE Operation against a key holding the wrong kind of value"),
            ("INCR", [key]) => self.add_one(key),
            _ => error("ERR unknown command or wrong number of arguments"),
        }
    }
}

impl Data {
    fn add_one(&mut self, key: &Bytes) -> Frame {
        let held = self.keys.get(key).map_or(Some("0"), |held| std::str::from_utf8(held).ok());
        let Some(number) = held.and_then(|held| held.parse::<i64>().ok()) else {
            return error("ERR value is not an integer or out of range");
        };
        self.keys.insert(key.clone(), (number + 1).to_string().into());
        Frame::Integer(number + 1)
    }
}

/// A deliberately wrong `CLUSTER SLOTS` reply, which assigns this server's half to the other server.
fn slots(half: u16, other: SocketAddr) -> Frame {
    let node = |address: SocketAddr| {
        let host = Frame::Bulk(address.ip().to_string().into());
        Frame::Array(vec![host, Frame::Integer(address.port().into())])
    };
    let (first, last) = (i64::from(half) * 8192, i64::from(half) * 8192 + 8191);
    Frame::Array(vec![Frame::Array(vec![Frame::Integer(first), Frame::Integer(last), node(other)])])
}

fn error(text: &'static str) -> Frame {
    Frame::Error(Bytes::from_static(text.as_bytes()))
}

/// The result of a loadgen process.
#[derive(Debug)]
pub struct Ended {
    pub code: i32,
    pub report: Option<serde_json::Value>,
    pub stderr: String,
}

/// Builds a loadgen command that writes its JSON report to standard output.
pub fn command(flags: &str) -> Command {
    let mut command = Command::new(env!("CARGO_BIN_EXE_loadgen"));
    command.args(flags.split_whitespace()).args(["--json", "-"]);
    if !flags.contains("--timeout") {
        // On a busy machine, a healthy server can exceed the default.
        command.args(["--timeout", "60s"]);
    }
    command.stdin(Stdio::null()).stdout(Stdio::piped()).stderr(Stdio::piped());
    command
}

/// Runs loadgen to completion.
pub fn run(flags: &str) -> Ended {
    let output = command(flags).output().expect("the binary is built");
    Ended {
        code: output.status.code().expect("loadgen exits without a signal"),
        report: serde_json::from_slice(&output.stdout).ok(),
        stderr: String::from_utf8_lossy(&output.stderr).into_owned(),
    }
}
