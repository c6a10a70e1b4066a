//! What holds for the data folder as a whole and may change while the node runs.

use std::sync::Arc;

use crate::config;
use crate::recovery::Storage;

impl Storage {
    /// What holds now.
    pub fn settings(&self) -> Arc<config::DataFolder> {
        self.settings.load_full()
    }

    /// Lets the log be shortened by a snapshot when it has grown by so much, in percent of the snapshots; 0: never.
    pub fn set_rewrite_percentage(&self, percentage: u32) {
        self.change_settings(|settings| settings.rewrite_percentage = percentage);
    }

    /// Lets the log be shortened by a snapshot not before it takes so many bytes.
    pub fn set_rewrite_min_size(&self, bytes: u64) {
        self.change_settings(|settings| settings.rewrite_min_size = bytes);
    }

    fn change_settings(&self, change: impl Fn(&mut config::DataFolder)) {
        self.settings.rcu(|settings| {
            let mut settings = config::DataFolder::clone(settings);
            change(&mut settings);
            settings
        });
    }
}
