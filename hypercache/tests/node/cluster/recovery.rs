//! Recovery after every in-sync replica of a partition has restarted.
