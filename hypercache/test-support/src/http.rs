//! A blocking HTTP/1.1 client with one connection per request.

use std::collections::BTreeMap;
use std::io;
use std::io::{BufRead, BufReader, Read as _, Write as _};
use std::net::{SocketAddr, TcpStream};
use std::time::Duration;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use serde_json::Value;

use crate::wait::TIMEOUT;

/// A request that has not been sent.
#[must_use]
pub struct Request {
    address: SocketAddr,
    method: String,
    path: String,
    headers: BTreeMap<String, String>,
    body: Vec<u8>,
    timeout: Duration,
}

impl Request {
    /// Begins a request. The path must be percent-encoded.
    pub fn new(address: SocketAddr, method: &str, path: &str) -> Self {
        let (method, path) = (method.to_owned(), path.to_owned());
        Self { address, method, path, headers: BTreeMap::new(), body: Vec::new(), timeout: TIMEOUT }
            .header("host", &address.to_string())
            .header("connection", "close")
    }

    /// Sets or replaces a header.
    pub fn header(mut self, name: &str, value: &str) -> Self {
        self.headers.insert(name.to_lowercase(), value.to_owned());
        self
    }

    /// Authenticates with a user name and a password.
    pub fn basic_auth(self, user: &str, password: &str) -> Self {
        self.header("authorization", &format!("Basic {}", STANDARD.encode(format!("{user}:{password}"))))
    }

    /// Authenticates with a token.
    pub fn bearer(self, token: &str) -> Self {
        self.header("authorization", &format!("Bearer {token}"))
    }

    /// Sets the body and its content type.
    pub fn body(mut self, content_type: &str, body: impl AsRef<[u8]>) -> Self {
        self.body = body.as_ref().to_vec();
        self.header("content-type", content_type).header("content-length", &body.as_ref().len().to_string())
    }

    /// Sets a JSON body, which need not be valid.
    pub fn json(self, body: &str) -> Self {
        self.body("application/json", body)
    }

    /// Limits the time of each read and write.
    pub fn timeout(self, timeout: Duration) -> Self {
        Self { timeout, ..self }
    }

    /// Sends the request. Any status is accepted.
    #[track_caller]
    pub fn send(&self) -> Response {
        match self.try_send() {
            Ok(response) => response,
            Err(error) => panic!("{} http://{}{}: {error}", self.method, self.address, self.path),
        }
    }

    /// Sends the request to a server that may be down.
    pub fn try_send(&self) -> io::Result<Response> {
        let mut stream = TcpStream::connect_timeout(&self.address, self.timeout)?;
        stream.set_read_timeout(Some(self.timeout))?;
        stream.set_write_timeout(Some(self.timeout))?;
        let headers: String =
            self.headers.iter().map(|(name, value)| format!("{name}: {value}\r\n")).collect();
        let head = format!("{} {} HTTP/1.1\r\n{headers}\r\n", self.method, self.path);
        // The server may respond and close the connection before it has read the body.
        drop(stream.write_all(&[head.as_bytes(), &self.body].concat()));
        Response::read(&mut BufReader::new(stream), self.method != "HEAD")
    }
}

/// A complete response.
#[derive(Debug)]
pub struct Response {
    /// The status code.
    pub status: u16,
    /// The body, without chunk framing.
    pub body: Vec<u8>,
    headers: BTreeMap<String, String>,
}

impl Response {
    /// The value of a header, by its lowercase name.
    pub fn header(&self, name: &str) -> Option<&str> {
        self.headers.get(name).map(String::as_str)
    }

    /// The body as text.
    pub fn text(&self) -> String {
        String::from_utf8_lossy(&self.body).into_owned()
    }

    /// The body, which must be JSON.
    #[track_caller]
    pub fn json(&self) -> Value {
        let Ok(json) = serde_json::from_slice(&self.body) else { panic!("not JSON: {}", self.text()) };
        json
    }

    /// Asserts a 2xx status.
    #[track_caller]
    pub fn success(self) -> Self {
        assert!((200..300).contains(&self.status), "HTTP {}: {}", self.status, self.text());
        self
    }

    fn read(input: &mut BufReader<TcpStream>, has_body: bool) -> io::Result<Self> {
        let status =
            read_line(input)?.split(' ').nth(1).unwrap_or_default().parse().map_err(io::Error::other)?;
        let mut response = Self { status, body: Vec::new(), headers: BTreeMap::new() };
        while let Some((name, value)) = read_line(input)?.split_once(':') {
            response.headers.insert(name.to_lowercase(), value.trim().to_owned());
        }
        if !has_body {
            return Ok(response);
        }
        if let Some(length) = response.header("content-length") {
            response.body = vec![0; length.parse().map_err(io::Error::other)?];
            input.read_exact(&mut response.body)?;
        } else if response.header("transfer-encoding") == Some("chunked") {
            while let length @ 1.. = u64::from_str_radix(&read_line(input)?, 16).map_err(io::Error::other)? {
                input.take(length).read_to_end(&mut response.body)?;
                read_line(input)?;
            }
        } else {
            input.read_to_end(&mut response.body)?;
        }
        Ok(response)
    }
}

fn read_line(input: &mut impl BufRead) -> io::Result<String> {
    input.lines().next().ok_or(io::ErrorKind::UnexpectedEof)?
}
