//! What clients and health checks see while nodes fail.
