//! A JSON document.

/// A JSON document.
#[derive(Debug, Clone, PartialEq, Default)]
pub struct Json(usize);

impl Json {
    pub(crate) fn heap_bytes(&self) -> usize {
        self.0
    }
    pub(crate) fn share(&mut self) -> Self {
        self.clone()
    }
}
