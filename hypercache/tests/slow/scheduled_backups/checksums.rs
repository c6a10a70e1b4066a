//! A mock of a bucket that has odd keys, is busy, and requires checksum headers or does not implement them.

use std::io::{BufRead as _, BufReader, Read as _, Write as _};
use std::net::{TcpListener, TcpStream};
use std::process::Command;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::mpsc;
use std::thread;

use hypercache_test_support::{Outcome, TestNode, hypercache, temp_dir, wait_until};

use crate::support::scheduled_backups::schedule;

/// Returns the error code and the message for a request that it refuses.
type Policy = fn(&Request) -> Option<(&'static str, &'static str)>;

struct Request {
    /// The request line and the headers.
    head: String,
    body: String,
}

impl Request {
    fn header(&self, name: &str) -> Option<&str> {
        self.head.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(": "))
    }

    fn is_completion(&self) -> bool {
        self.head.starts_with("POST") && self.head.contains("uploadId=")
    }
}

const OBJECT_LOCK: Policy = |request| {
    let lacks = request.head.starts_with("PUT") && request.header("x-amz-checksum-sha256").is_none()
        || request.head.contains("?uploads") && request.header("x-amz-checksum-algorithm").is_none()
        || request.is_completion() && !request.body.contains("ChecksumSHA256");
    lacks.then_some(("InvalidRequest", "Content-MD5 OR x-amz-checksum- HTTP header is required"))
};
const REFUSES_UPLOADS: Policy =
    |request| request.head.contains("x-amz-checksum").then_some(("NotImplemented", "Not implemented"));
const REFUSES_PARTS: Policy = |request| {
    let refusal =
        ("InvalidArgument", "Unsupported header 'x-amz-checksum-sha256' received for this API call");
    request.header("x-amz-checksum-sha256").map(|_| refusal)
};

/// One of the two pages of a listing.
fn page(is_last: bool) -> String {
    let keys = if is_last {
        ["b&amp;c.hcb", "..", "d.hcb/", "e.hcb "]
    } else {
        ["a.hcb", "", "/f.hcb", "&#x1;.hcb"]
    };
    let rest = "<Size>1</Size><LastModified>2026-01-01T00:00:00Z</LastModified>";
    let objects = keys.map(|key| format!("<Contents><Key>prefix/{key}</Key>{rest}</Contents>")).concat();
    let next = if is_last { "" } else { "<NextContinuationToken>2</NextContinuationToken>" };
    format!("<Result>{objects}<CommonPrefixes><Prefix>prefix//</Prefix></CommonPrefixes>{next}</Result>")
}

fn serve(mut stream: &TcpStream, policy: Policy) -> Option<Request> {
    let (mut reader, mut request) =
        (BufReader::new(stream), Request { head: String::new(), body: String::new() });
    while !request.head.ends_with("\r\n\r\n") {
        reader.read_line(&mut request.head).ok().filter(|count| *count > 0)?;
    }
    let mut body = vec![0; request.header("content-length").map_or(0, |length| length.parse().unwrap())];
    reader.read_exact(&mut body).ok()?;
    request.body = String::from_utf8_lossy(&body).into_owned();
    let refusal = policy(&request);
    let (status, xml) = match refusal {
        Some((code, message)) => (
            if code == "SlowDown" { 503 } else { 400 },
            format!("<Error><Code>{code}</Code><Message>{message}</Message></Error>"),
        ),
        None if request.head.contains("list-type=2") => {
            (200, page(request.head.contains("continuation-token=2")))
        }
        None => (200, "<Result><UploadId>1</UploadId><ETag>e</ETag></Result>".to_owned()),
    };
    let checksum =
        request.header("x-amz-checksum-sha256").map(|it| format!("x-amz-checksum-sha256: {it}\r\n"));
    let head = format!("HTTP/1.1 {status} \r\nconnection: close\r\netag: e\r\ncontent-length: {}", xml.len());
    write!(stream, "{head}\r\n{}\r\n{xml}", checksum.unwrap_or_default()).ok()?;
    refusal.is_none().then_some(request)
}

/// Starts a mock for this command. Returns the requests that it accepts.
fn mock(command: &mut Command, policy: Policy) -> mpsc::Receiver<Request> {
    let (listener, (sender, accepted)) = (TcpListener::bind("127.0.0.1:0").unwrap(), mpsc::channel());
    command.env("AWS_ENDPOINT_URL", format!("http://{}", listener.local_addr().unwrap()));
    command.env("AWS_ACCESS_KEY_ID", "mock").env("AWS_SECRET_ACCESS_KEY", "mock");
    thread::spawn(move || {
        listener
            .incoming()
            .flatten()
            .filter_map(|stream| serve(&stream, policy))
            .try_for_each(|it| sender.send(it))
    });
    accepted
}

#[test]
fn backups_reach_a_bucket_that_requires_checksums_and_one_that_refuses_them() {
    for policy in [OBJECT_LOCK, REFUSES_UPLOADS, REFUSES_PARTS] {
        let mut accepted = None;
        let node = TestNode::start_with(|command| {
            schedule(command, "366d", "s3://bucket/prefix");
            accepted = Some(mock(command, policy));
        });
        let scheduled = accepted.unwrap();
        wait_until("the scheduled upload is complete", || scheduled.try_iter().any(|it| it.is_completion()));

        let directory = temp_dir();
        let mut command = hypercache(directory.path());
        let manual = mock(&mut command, policy);
        Outcome::of(command.args(["backup", "s3://bucket/a.hcb", "--url", &format!("http://{}", node.http)]))
            .success();
        wait_until("the manual upload is complete", || manual.try_iter().any(|it| it.is_completion()));
    }
}

#[test]
fn a_listing_skips_odd_keys_and_outlasts_transient_errors() {
    static REQUESTS: AtomicUsize = AtomicUsize::new(0);
    let directory = temp_dir();
    let mut command = hypercache(directory.path());
    let _accepted = mock(&mut command, |_| {
        ["SlowDown", "RequestTimeout"]
            .get(REQUESTS.fetch_add(1, Ordering::Relaxed))
            .map(|code| (*code, "later"))
    });
    let list = Outcome::of(command.args(["backup", "--list", "s3://bucket/prefix"])).success();
    let names = Vec::from_iter(list.split_whitespace().filter(|word| word.contains(".hcb")));
    assert_eq!(names, ["s3://bucket/prefix/a.hcb", "s3://bucket/prefix/b&c.hcb"]);
}
