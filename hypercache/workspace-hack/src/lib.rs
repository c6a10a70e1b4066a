//! Has no code. Its manifest gives dependencies the same features in every Cargo command, so that all share one build.
//!
//! The programs depend on it, and every other crate has it as a dev-dependency.
