//! `import --into`: presents one database of Redis data as the data of one store.

use crate::backup::catalog::missing_libraries;
use crate::backup::{Contents, Dataset, StoreInfo, Visit};

/// The store that receives a database.
pub struct Destination {
    /// None for the only database that has keys.
    pub database: Option<usize>,
    /// The store's index and name.
    pub store: (usize, String),
    /// The function libraries that the target has.
    pub libraries: Vec<Vec<u8>>,
}

/// What a dataset adds to a destination. Without one, it is the whole dataset.
pub struct Confined<'a>(pub &'a mut dyn Dataset, pub Option<&'a Destination>);

impl Dataset for Confined<'_> {
    fn scan(&mut self, visit: Visit<'_>) -> Result<Contents, String> {
        let Some(Destination { database, store: (index, name), libraries }) = self.1 else {
            return self.0.scan(visit);
        };
        let mut chosen = *database;
        let contents = self.0.scan(&mut |number, key| {
            if *chosen.get_or_insert(number) == number { visit(*index, key) } else { Ok(()) }
        })?;
        let used = Vec::from_iter(contents.stores.iter().map(|store| store.index));
        if database.map_or(used.len() > 1, |number| !used.contains(&number)) {
            return Err(format!(
                "the file has keys in the databases {used:?}; name one of them with --database"
            ));
        }
        Ok(Contents {
            stores: vec![StoreInfo { name: name.clone(), ..StoreInfo::of_database(*index) }],
            libraries: missing_libraries(&contents.libraries, libraries)?,
            ..contents
        })
    }
}
