//! A primary that sends damaged or unexpected data.

use std::io::{BufRead as _, BufReader, Write as _};
use std::net::{TcpListener, TcpStream};

use hypercache_data::rdb::Format;
use hypercache_data::rdb::file::{EntryRef, FileWriter};
use hypercache_data::value::string::StrRef;
use hypercache_data::value::view::ValueRef;
use hypercache_test_support::{Client, wait_for, wire};

use super::replica_of;

/// A mock primary.
pub struct Mock(TcpListener);

impl Mock {
    pub fn followed_by(client: &mut Client) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        listener.set_nonblocking(true).unwrap();
        replica_of(client, listener.local_addr().unwrap());
        Self(listener)
    }

    /// Accepts the next link. Returns it with the arguments of its `PSYNC`.
    pub fn accept(&self) -> (TcpStream, String) {
        loop {
            let (mut stream, _) = wait_for("the node connects", || self.0.accept().ok());
            stream.set_nonblocking(false).unwrap();
            let lines = BufReader::new(stream.try_clone().unwrap()).lines().map_while(Result::ok);
            let mut words = lines.filter(|line| !line.starts_with(['*', '$']));
            while let Some(word) = words.next().filter(|word| word != "INFO") {
                match word.as_str() {
                    "REPLCONF" => stream.write_all(b"+OK\r\n").unwrap(),
                    "PSYNC" => return (stream, words.take(2).collect::<Vec<_>>().join(" ")),
                    _ => {}
                }
            }
        }
    }
}

/// A full sync with the key `synced`, after which the stream begins at offset 100.
pub fn full_sync() -> Vec<u8> {
    let mut file = FileWriter::new(Vec::new(), Format::Redis7_0);
    file.database(0, 1, 0).unwrap();
    let value = ValueRef::Str(StrRef::Int(1));
    file.entry(&EntryRef { key: b"synced", value, deadline: None, idle: None, frequency: None }).unwrap();
    let file = file.finish().unwrap();
    [format!("+FULLRESYNC abc 100\r\n${}\r\n", file.len()).into_bytes(), file].concat()
}

pub fn commands(lines: &[&str]) -> Vec<u8> {
    lines.iter().flat_map(|line| wire(&line.split(' ').collect::<Vec<_>>())).collect()
}
