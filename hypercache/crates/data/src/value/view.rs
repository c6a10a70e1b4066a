//! A borrowed view of a value, independent of how it is stored.

use crate::value::data_type::data_types;
use crate::value::size_class::size_class;
use crate::value::string::StrRef;
use crate::value::{DataType, Value};

/// The names that `TYPE` returns. Those after `stream` are the names that RedisBloom and RedisJSON use.
pub const TYPE_NAMES: [&str; names_before(NAMES_BY_ROW.len())] = {
    let (mut names, mut row, mut index) = (["string"; _], 0, 1);
    while index < names.len() {
        row += (index == names_before(row + 1)) as usize;
        names[index] = NAMES_BY_ROW[row][index - names_before(row)];
        index += 1;
    }
    names
};

/// The index in `TYPE_NAMES` of the first name of a row of the table.
const fn names_before(row: usize) -> usize {
    if row == 0 { 1 } else { names_before(row - 1) + NAMES_BY_ROW[row - 1].len() }
}

/// Smaller values are dropped immediately, because passing them to another thread would cost more.
const LONG_TO_DROP_BYTES: usize = 1 << 20;

/// No reservation depends on the exact size of a smaller value.
const UNPACKED_BYTES_MIN: usize = 64 << 10;

macro_rules! define_view {
    ($($module:ident::$type:ident($as_ref:ident, $as_mut:ident),)*) => {
        $(use crate::value::$module::$type;)*

        enum Row {
            $($type,)*
        }

        const NAMES_BY_ROW: &[&[&str]] = &[$($type::NAMES,)*];


        #[derive(Debug, Clone, Copy, PartialEq)]
        pub enum ValueRef<'a> {
            Str(StrRef<'a>),
            $($type(&'a $type),)*
        }

        impl<'a> ValueRef<'a> {
            /// The index of its type in `TYPE_NAMES`.
            #[inline]
            pub fn type_index(self) -> usize {
                match self {
                    Self::Str(_) => 0,
                    $(Self::$type(value) => value.name_index() + const { names_before(Row::$type as usize) },)*
                }
            }

            /// The name that `OBJECT ENCODING` returns.
            pub fn encoding(self) -> &'static str {
                match self {
                    Self::Str(string) => string.encoding(),
                    $(Self::$type(value) => value.encoding(),)*
                }
            }

            /// See [`DataType::address`].
            pub fn address(self) -> Option<*const u8> {
                match self {
                    Self::Str(_) => None,
                    $(Self::$type(value) => value.address(),)*
                }
            }

            /// See [`DataType::is_empty_collection`].
            pub fn is_empty_collection(self) -> bool {
                match self {
                    Self::Str(_) => false,
                    $(Self::$type(value) => value.is_empty_collection(),)*
                }
            }


            pub fn to_value(self) -> Value {
                match self {
                    Self::Str(string) => string.to_str().into(),
                    $(Self::$type(value) => value.clone().into(),)*
                }
            }

            $(
                #[inline]
                pub fn $as_ref(self) -> Option<&'a $type> {
                    if let Self::$type(value) = self { Some(value) } else { None }
                }
            )*
        }
    };
}
data_types!(all => define_view);

macro_rules! define_heap_bytes {
    (
        inline { $($inline_module:ident::$inline:ident $inline_accessors:tt,)* }
        boxed { $($boxed_module:ident::$boxed:ident $boxed_accessors:tt,)* }
    ) => {
        /// Heap bytes, in constant time. A box counts as its size class, nested allocations as their
        /// requested size, and a string as its bytes, whether inline or not.
        pub fn heap_bytes(self) -> usize {
            match self {
                Self::Str(string) => string.heap_bytes(),
                $(Self::$inline(value) => value.heap_bytes(),)*
                $(Self::$boxed(value) => size_class(size_of::<$boxed>()) + value.heap_bytes(),)*
            }
        }
    };
}

impl<'a> ValueRef<'a> {
    data_types!(by_storage => define_heap_bytes);

    /// The name that `TYPE` returns.
    pub fn type_name(self) -> &'static str {
        TYPE_NAMES[self.type_index()]
    }

    /// Like `heap_bytes`, but at least the bytes that serializing the elements takes, which are more if they are held
    /// as numbers or packed digits. Takes linear time.
    pub fn unpacked_bytes(self) -> usize {
        let held = self.heap_bytes();
        held.max(match self {
            _ if held < UNPACKED_BYTES_MIN => 0,
            Self::List(list) => list.pieces_from(0).map(|(bytes, _)| bytes).sum(),
            Self::Set(set) => set.iter().map(|member| 1 + member.text_len()).sum(),
            Self::Hash(hash) => {
                hash.iter().map(|pair| 2 + pair.field.text_len() + pair.value.text_len()).sum()
            }
            Self::Stream(stream) => stream.log().listpack_bytes(),
            _ => 0,
        })
    }

    /// Whether the value is large enough to be worth dropping in the background.
    #[inline]
    pub fn takes_long_to_drop(self) -> bool {
        self.heap_bytes() >= LONG_TO_DROP_BYTES
    }

    #[inline]
    pub fn as_str(self) -> Option<StrRef<'a>> {
        if let Self::Str(string) = self { Some(string) } else { None }
    }

    /// The earliest hash field deadline, in milliseconds since the Unix epoch.
    pub fn earliest_part(self) -> Option<u64> {
        self.as_hash().and_then(Hash::earliest)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn released_types_keep_their_indexes() {
        let released =
            "string list set zset hash stream MBbloom-- MBbloomCF ReJSON-RL CMSk-TYPE TopK-TYPE TDIS-TYPE";
        assert_eq!(TYPE_NAMES[..12].join(" "), released);
    }
}
