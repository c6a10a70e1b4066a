//! Access to the allocator and the operating system.

pub mod allocator;
pub mod background;
pub mod os;
pub mod page_cache;
