//! Hash events, with the field names that subkey notifications publish.

use hypercache_data::value::hash::Hash;
use hypercache_resp::Args;

use crate::context::EventClass;
use crate::{Context, ReplyError};

impl Context<'_> {
    /// Like `notify`, for a change to these fields of a hash.
    #[inline]
    pub fn notify_fields<'f>(
        &mut self,
        event: &'static str,
        key: &[u8],
        fields: impl IntoIterator<Item = &'f [u8]>,
    ) {
        self.notify(EventClass::Hash, event, key);
        if self.interest.publishes_fields() {
            self.name_fields(fields.into_iter());
        }
    }

    /// Calls `change` for each field, counts those for which it returns true as changes, and emits `event`
    /// for them. Returns their number, or `None` if the key does not exist.
    #[inline]
    pub fn change_fields(
        &mut self,
        event: &'static str,
        key: &[u8],
        fields: Args<'_>,
        mut change: impl FnMut(&mut Hash, &[u8]) -> bool,
    ) -> Result<Option<usize>, ReplyError> {
        let (needs_names, mut names) = (self.interest.publishes_fields(), Vec::new());
        let count = self.change_present_collection(key, |hash: &mut Hash| {
            hash.edit_fields(fields.len(), |hash| {
                let changed = fields.iter().filter(|field| change(hash, field));
                if needs_names {
                    names.extend(changed);
                    names.len()
                } else {
                    changed.count()
                }
            })
        })?;
        if let Some(count @ 1..) = count {
            self.changed(count);
            self.notify_fields(event, key, names);
        }
        Ok(count)
    }

    /// Adds field names to the latest hash event.
    #[cold]
    pub(super) fn name_fields(&mut self, fields: impl Iterator<Item: AsRef<[u8]>>) {
        if let Some(notice) = self.aside().notices.hash_events().next_back() {
            notice.fields = fields.map(|field| field.as_ref().to_vec()).collect();
        }
    }
}
