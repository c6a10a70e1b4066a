//! Attributes the stream reads of `XREAD` to their client.

use hypercache_client::Client;
use hypercache_data::keyspace::journal::{Author, Via};
use hypercache_store::Store;
use hypercache_store::clock::unix_millis;
use hypercache_store::queues::Event;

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
