//! Has no code. Its manifest gives dependencies the same features in every `cargo test` command, so that all share one
//! build. `cargo hakari generate` writes it.
//!
//! It must be only a dev-dependency: it includes features for tests, such as tokio's `test-util`.
