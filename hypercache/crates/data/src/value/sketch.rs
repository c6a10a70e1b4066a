//! A sketch.

/// A sketch.
#[derive(Debug, Clone, PartialEq, Default)]
pub struct Sketch(usize);

impl Sketch {
    pub(crate) fn heap_bytes(&self) -> usize {
        self.0
    }
    pub(crate) fn share(&mut self) -> Self {
        self.clone()
    }
    pub(crate) fn type_index(&self) -> usize {
        self.0
    }
    pub(crate) fn merge(&mut self, _: usize) -> crate::value::shareable::Merge {
        crate::value::shareable::Merge::Done
    }
}
