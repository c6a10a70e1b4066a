//! Access to the allocator, the scheduler and the page cache.

pub mod allocator;
pub mod background;
pub mod page_cache;
