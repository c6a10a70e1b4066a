//! The table of data types, and what each type provides.
//!
//! `Value`, `ValueRef`, the entry layout and the RDB dispatch are generated from the table as plain `match`
//! expressions, so there is no dynamic dispatch. Strings are not in it, because an entry stores them in
//! several forms of its own.

use crate::value::Value;
use crate::value::relocation::{Progress, Relocation};
use crate::value::shareable::Merge;
use crate::value::view::ValueRef;

/// Passes rows of the table to the macro `$then`. A row names a module, its type and the type's accessors.
///
/// Only append rows: their order is that of `TYPE_NAMES`, whose indexes are persisted and sent between nodes.
macro_rules! data_types {
    ($selection:ident => $then:ident) => {
        $crate::value::data_type::select! { $selection $then
            // The two-word head of the value is stored in the key's entry.
            inline {
                list::List(as_list, as_list_mut),
                set::Set(as_set, as_set_mut),
                zset::ZSet(as_zset, as_zset_mut),
                hash::Hash(as_hash, as_hash_mut),
            }
            boxed {
                stream::Stream(as_stream, as_stream_mut),
            }
            // Boxed, and serialized through `rdb::module::ModuleType`.
            modules {
                bloom::Bloom(as_bloom, as_bloom_mut),
                cuckoo::Cuckoo(as_cuckoo, as_cuckoo_mut),
                json::Json(as_json, as_json_mut),
                sketch::Sketch(as_sketch, as_sketch_mut),
            }
        }
    };
}

macro_rules! select {
    (all $then:ident inline { $($inline:tt)* } boxed { $($boxed:tt)* } modules { $($modules:tt)* }) => {
        $then! { $($inline)* $($boxed)* $($modules)* }
    };
    (by_storage $then:ident inline $inline:tt boxed { $($boxed:tt)* } modules { $($modules:tt)* }) => {
        $then! { inline $inline boxed { $($boxed)* $($modules)* } }
    };
    (modules $then:ident inline $inline:tt boxed $boxed:tt modules { $($modules:tt)* }) => {
        $then! { $($modules)* }
    };
}

pub(crate) use data_types;
pub(crate) use select;

/// What the keyspace needs from a type. Defragmentation and `COPY` use `Clone`, so a clone must share no
/// memory with the original.
pub trait DataType: Clone {
    /// The names that `TYPE` returns. There are several only if the type is an enum of related types.
    const NAMES: &[&str];

    /// The index of this value's name in `NAMES`.
    #[inline]
    fn name_index(&self) -> usize {
        0
    }

    /// The name that `OBJECT ENCODING` returns. Redis returns `raw` for all module types.
    fn encoding(&self) -> &'static str {
        "raw"
    }

    /// Heap bytes, excluding `Self`. Every write calls it, so it must take constant time.
    fn heap_bytes(&self) -> usize;

    /// The first allocation, which lookups prefetch and defragmentation inspects. By default, the box.
    #[inline]
    fn address(&self) -> Option<*const u8> {
        Some(std::ptr::from_ref(self).cast())
    }

    /// Whether the value is equivalent to a missing key, which is then deleted. By default it never is: a stream
    /// without entries retains its last ID and groups, and a filter without items its capacity.
    #[inline]
    fn is_empty_collection(&self) -> bool {
        false
    }

    /// A view that later writes do not affect. It is taken under the shard lock, so a type that can reach
    /// 512 KiB must share its memory instead of copying it: see [`shareable`](crate::value::shareable).
    fn share(&mut self) -> Self;

    /// Frees the old versions of about `budget` elements that changed while the value was shared.
    fn merge(&mut self, budget: usize) -> Merge;

    /// Continues to move the allocations inside the value; see [`relocation`](crate::value::relocation). A type with
    /// a single allocation needs nothing, because a small value is cloned if its `address` is in a sparse page.
    fn relocate(&mut self, _relocation: &mut Relocation<'_>) -> Progress {
        Ok(())
    }

    /// Drops the value. If its elements are allocated separately, calls `between` every few hundred elements.
    fn dispose(self, _between: &mut dyn FnMut()) {}
}

/// A type that a `Value` can hold. The table implements it for its rows.
pub trait Collection: Into<Value> {
    /// The value, if it is of this type.
    fn of(value: ValueRef<'_>) -> Option<&Self>;
    fn of_mut(value: &mut Value) -> Option<&mut Self>;
}
