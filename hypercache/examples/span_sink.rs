//! Takes spans over OTLP/gRPC and does not even decode them: it stands for a receiver on another machine, beside a benchmark.
//!
//! `cargo run --release -p hypercache --example span_sink` prints the endpoint, and runs until it is ended.

use std::error::Error;

use axum::Router;
use axum::body::Body;
use axum::http::HeaderMap;
use axum::http::HeaderValue;
use axum::response::IntoResponse;
use http_body_util::BodyExt;
use tokio::net::TcpListener;
use tonic::transport::Server;
use tonic::transport::server::TcpIncoming;

/// A message of gRPC that is not compressed and has no bytes.
const EMPTY: &[u8] = &[0; 5];

async fn take(mut request: Body) -> impl IntoResponse {
    while let Some(Ok(_)) = request.frame().await {}
    let mut trailers = HeaderMap::new();
    trailers.insert("grpc-status", HeaderValue::from(0));
    let answer = Body::from(EMPTY).with_trailers(async { Some(Ok(trailers)) });
    ([("content-type", "application/grpc")], Body::new(answer))
}

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<(), Box<dyn Error>> {
    let listener = TcpListener::bind("127.0.0.1:0").await?;
    println!("http://{}", listener.local_addr()?);
    let routes = Router::new().fallback(take).into();
    Server::builder().add_routes(routes).serve_with_incoming(TcpIncoming::from(listener)).await?;
    Ok(())
}
