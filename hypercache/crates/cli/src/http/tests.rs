use std::io::{BufRead as _, BufReader, Write as _};
use std::net::TcpListener;
use std::thread;
use std::thread::JoinHandle;

use super::*;

/// Starts a server that accepts one connection, answers a request with each of `responses`, and closes it.
/// Returns a client for the server, and a thread that returns the requests.
pub fn serve(responses: &[&str]) -> (Client, JoinHandle<String>) {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let url = format!("http://{}", listener.local_addr().unwrap());
    let responses: Vec<String> = responses.iter().map(|response| (*response).to_owned()).collect();
    let server = thread::spawn(move || {
        let mut stream = BufReader::new(listener.accept().unwrap().0);
        let mut requests = String::new();
        for response in responses {
            while stream.read_line(&mut requests).unwrap() > 2 {}
            stream.get_mut().write_all(response.as_bytes()).unwrap();
        }
        requests
    });
    let endpoint = Endpoint::anonymous(Some(&url), "", &TlsFlags::default()).unwrap();
    (Client::new(endpoint, Duration::from_secs(60)).unwrap(), server)
}

fn get(client: &mut Client, limit: usize) -> (u16, String) {
    let response = client.send("GET", "/a?b=c", Bytes::new()).unwrap();
    (response.status.as_u16(), String::from_utf8(response.body_prefix(limit)).unwrap())
}

#[test]
fn a_response_has_a_status_and_a_body() {
    let (mut client, server) = serve(&["HTTP/1.1 503 Service Unavailable\r\nA: b\r\n\r\nbody\r\n\r\n"]);
    assert_eq!(get(&mut client, 100), (503, "body\r\n\r\n".to_owned()));
    let host = client.url().trim_start_matches("http://");
    let expected = format!("GET /a?b=c HTTP/1.1\r\nHost: {host}\r\nUser-Agent: hypercache\r\n\r\n");
    assert_eq!(server.join().unwrap(), expected);
}

#[test]
fn a_connection_is_reused_and_bodies_are_decoded_and_limited() {
    let (mut client, _) = serve(&[
        "HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n2\r\nab\r\n1\r\nc\r\n0\r\n\r\n",
        "HTTP/1.1 200 OK\r\nContent-Length: 6\r\n\r\nabcdef",
    ]);
    assert_eq!(get(&mut client, 100), (200, "abc".to_owned()));
    assert_eq!(get(&mut client, 4), (200, "abcd".to_owned()));
}

#[test]
fn a_truncated_body_fails_a_stream_but_not_a_prefix() {
    let truncated = ["HTTP/1.1 200 OK\r\nContent-Length: 6\r\n\r\nabc"];
    assert_eq!(get(&mut serve(&truncated).0, 100), (200, "abc".to_owned()));
    let (mut client, _) = serve(&truncated);
    let error = client.send("GET", "/", Bytes::new()).unwrap().read_to_end(&mut Vec::new()).unwrap_err();
    assert!(error.to_string().contains("end of file before message length reached"), "{error}");
}
