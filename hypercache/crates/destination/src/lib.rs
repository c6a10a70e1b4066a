//! Where backups are stored: a directory or an S3-compatible bucket.
