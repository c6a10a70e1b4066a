//! Attributes the stream reads of `XREAD` to their client.

use hypercache_data::keyspace::journal::{Author, Via};
use hypercache_diagnosis_workload::queues::Event;
use hypercache_session::Client;
use hypercache_store::Store;
use hypercache_store::clock::unix_millis;

/// `streams` has key hashes, each with the number of entries read.
pub(super) fn note_followed(streams: &[(u64, usize)], client: &Client, store: &Store) {
    for (hash, entries) in streams {
        store.queues.update(*hash, |activity| {
            let mut reader = Author::new(client.id, client.address, Via::Resp, 0);
            reader.name = client.name_number();
            activity.note(Event::Followed(*entries), Some(&reader), unix_millis());
        });
    }
}
