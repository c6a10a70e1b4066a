//! Scripts and functions, over real connections.

mod shutdown;
