//! The definitions of a store's search indexes.

use std::sync::Arc;

use crate::Store;

/// The definition of an index, as it is stored and replicated.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct StoredIndex {
    /// Differs when a name is dropped and created again.
    pub id: u64,
    /// The arguments of `FT.CREATE`, beginning with the name.
    pub args: Vec<Vec<u8>>,
}

impl StoredIndex {
    pub fn name(&self) -> &[u8] {
        self.args.first().map_or(&[], Vec::as_slice)
    }
}

impl Store {
    pub fn indexes(&self) -> Arc<Vec<StoredIndex>> {
        self.indexes.load_full()
    }

    pub fn has_indexes(&self) -> bool {
        !self.indexes.load().is_empty()
    }

    pub fn set_indexes(&self, indexes: Vec<StoredIndex>) {
        self.indexes.store(Arc::new(indexes));
    }

    /// State that a higher layer builds from the definitions. Every caller must ask for the same type.
    pub fn index_state<T: Default + Send + Sync + 'static>(&self) -> &T {
        let state = self.index_state.get_or_init(|| Box::<T>::default());
        state.downcast_ref().expect("every caller asks for the same type")
    }
}
