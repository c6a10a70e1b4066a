//! A RESP client. Arguments are separated by spaces, so a script uses tabs instead. A reply is its RESP text, with spaces in
//! place of line breaks.

use std::time::Instant;

use hypercache_resp::frame::{FrameLimits, skip};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

use super::{POLL_INTERVAL, TIMEOUT};

pub struct Connection {
    stream: TcpStream,
    received: Vec<u8>,
}

impl Connection {
    pub async fn to(port: u16) -> Self {
        let stream = TcpStream::connect(("127.0.0.1", port)).await.unwrap();
        stream.set_nodelay(true).unwrap();
        Self { stream, received: Vec::new() }
    }

    /// Sends commands in one write.
    pub async fn send(&mut self, lines: &[String]) {
        let mut bytes = Vec::new();
        for line in lines {
            let parts: Vec<&str> = line.split(' ').collect();
            bytes.extend_from_slice(format!("*{}\r\n", parts.len()).as_bytes());
            for part in parts {
                bytes.extend_from_slice(format!("${}\r\n{part}\r\n", part.len()).as_bytes());
            }
        }
        self.stream.write_all(&bytes).await.unwrap();
    }

    /// Like `send`, for commands that are separated by `; `. Returns their number.
    pub async fn write(&mut self, commands: impl AsRef<str>) -> usize {
        let lines: Vec<_> = commands.as_ref().split_terminator("; ").map(str::to_owned).collect();
        self.send(&lines).await;
        lines.len()
    }

    /// Sends a FIN. Replies can still be read.
    pub async fn close_sending_side(&mut self) {
        self.stream.shutdown().await.unwrap();
    }

    /// The next reply or message, if it has already been received.
    pub fn buffered(&mut self) -> Option<String> {
        let (end, _) = skip(&self.received, &FrameLimits::default()).unwrap()?;
        let reply: Vec<u8> = self.received.drain(..end).collect();
        Some(String::from_utf8(reply).unwrap().trim_end().replace("\r\n", " "))
    }

    /// Reads the next reply or message. Returns none if the node has closed the connection.
    pub async fn try_read(&mut self) -> Option<String> {
        let reading = async {
            loop {
                if let Some(reply) = self.buffered() {
                    return Some(reply);
                }
                self.stream.read_buf(&mut self.received).await.ok().filter(|bytes| *bytes > 0)?;
            }
        };
        tokio::time::timeout(TIMEOUT, reading).await.expect("timed out waiting for a reply")
    }

    pub async fn read(&mut self) -> String {
        self.try_read().await.expect("the node closed the connection")
    }

    pub async fn read_many(&mut self, count: usize) -> Vec<String> {
        let mut replies = Vec::new();
        for _ in 0..count {
            replies.push(self.read().await);
        }
        replies
    }

    pub async fn call(&mut self, line: impl AsRef<str>) -> String {
        self.send(&[line.as_ref().to_owned()]).await;
        self.read().await
    }

    /// Like `write`, and reads the replies.
    pub async fn pipeline(&mut self, commands: impl AsRef<str>) -> Vec<String> {
        let count = self.write(commands).await;
        self.read_many(count).await
    }

    pub async fn check(&mut self, table: &[(&str, &str)]) {
        for (line, wanted) in table {
            assert_eq!(self.call(line).await, *wanted, "{line}");
        }
    }

    /// Repeats a command until its reply contains a text.
    pub async fn until_reply_has(&mut self, line: &str, text: &str) {
        let began = Instant::now();
        loop {
            let reply = self.call(line).await;
            if reply.contains(text) {
                return;
            }
            assert!(began.elapsed() < TIMEOUT, "the reply to {line} lacks {text}: {reply}");
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }

    /// Waits until this many clients are blocked on the node, including those of other nodes.
    pub async fn until_blocked(&mut self, clients: usize) {
        self.until_reply_has("INFO clients", &format!(" blocked_clients:{clients} ")).await;
    }
}
