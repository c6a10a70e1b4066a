//! The data types, independent of keys, commands, clocks and locks.

pub mod bits;
pub mod bloom;
pub(crate) mod counted;
pub mod cuckoo;
pub mod data_type;
pub(crate) mod directory;
pub mod element;
pub mod equality;
pub(crate) mod filter_form;
pub mod frozen;
pub mod geo;
pub mod glob;
pub mod hash;
pub mod heavy_hitters;
pub mod hyperloglog;
pub mod json;
pub mod lcs;
pub mod limits;
pub mod list;
pub mod records;
pub mod relocation;
pub mod set;
pub mod shareable;
pub mod sketch;
pub mod split_mix;
pub mod stream;
mod tree_size;
pub mod varint;
pub mod view;
pub mod zset;

pub use hypercache_base::size_class;
pub use hypercache_resp::{number, string};

use crate::value::data_type::data_types;
pub use crate::value::data_type::{Collection, DataType};
use crate::value::relocation::{Paused, Progress, Relocation, STEP_WORK};
use crate::value::shareable::Merge;
use crate::value::size_class::size_class;
use crate::value::string::{Str, StrRef};
use crate::value::view::ValueRef;

macro_rules! define_value {
    (
        inline { $($inline_module:ident::$inline:ident $inline_accessors:tt,)* }
        boxed { $($boxed_module:ident::$boxed:ident $boxed_accessors:tt,)* }
    ) => {
        /// A key's value. The head of a type that is usually small is stored inline, and therefore in the key's entry.
        /// The other types are boxed.
        #[derive(Debug, Clone, PartialEq)]
        pub enum Value {
            Str(Str),
            $($inline($inline_module::$inline),)*
            $($boxed(Box<$boxed_module::$boxed>),)*
        }
    };
}
data_types!(by_storage => define_value);

macro_rules! dispatch {
    ($($module:ident::$type:ident($as_ref:ident, $as_mut:ident),)*) => {
        impl Value {
            #[inline]
            pub fn view(&self) -> ValueRef<'_> {
                match self {
                    Self::Str(string) => ValueRef::Str(string.view()),
                    $(Self::$type(value) => ValueRef::$type(value),)*
                }
            }

            fn share(&mut self) -> Self {
                match self {
                    Self::Str(string) => string.clone().into(),
                    $(Self::$type(value) => value.share().into(),)*
                }
            }

            /// See [`DataType::merge`].
            pub fn merge(&mut self, budget: usize) -> Merge {
                match self {
                    Self::Str(_) => Merge::Done,
                    $(Self::$type(value) => value.merge(budget),)*
                }
            }

            /// See [`DataType::relocate`]. First merges any overlay that a cancelled capture has left.
            pub fn relocate(&mut self, relocation: &mut Relocation<'_>) -> Progress {
                if self.merge(STEP_WORK) == Merge::Partial {
                    return Err(Paused);
                }
                match self {
                    Self::Str(_) => Ok(()),
                    $(Self::$type(value) => value.relocate(relocation),)*
                }
            }

            /// See [`DataType::dispose`].
            pub fn dispose(self, between: &mut dyn FnMut()) {
                match self {
                    Self::Str(_) => {}
                    $(Self::$type(value) => value.dispose(between),)*
                }
            }

            $(
                #[inline]
                pub fn $as_ref(&self) -> Option<&$module::$type> {
                    self.view().$as_ref()
                }

                #[inline]
                pub fn $as_mut(&mut self) -> Option<&mut $module::$type> {
                    if let Self::$type(value) = self { Some(value) } else { None }
                }
            )*
        }

        $(
            impl From<$module::$type> for Value {
                #[inline]
                fn from(value: $module::$type) -> Self {
                    Self::$type(value.into())
                }
            }

            impl Collection for $module::$type {
                #[inline]
                fn of(value: ValueRef<'_>) -> Option<&Self> {
                    value.$as_ref()
                }

                #[inline]
                fn of_mut(value: &mut Value) -> Option<&mut Self> {
                    value.$as_mut()
                }
            }
        )*
    };
}
data_types!(all => dispatch);

impl Value {
    /// The name that `TYPE` returns.
    pub fn type_name(&self) -> &'static str {
        self.view().type_name()
    }

    /// The name that `OBJECT ENCODING` returns.
    pub fn encoding(&self) -> &'static str {
        self.view().encoding()
    }

    /// Heap bytes, in constant time. The top-level allocation counts as its size class, and nested
    /// allocations as their requested size.
    pub fn heap_bytes(&self) -> usize {
        match self {
            Self::Str(string) => size_class(string.heap_bytes()),
            _ => self.view().heap_bytes(),
        }
    }

    pub fn as_str(&self) -> Option<StrRef<'_>> {
        self.view().as_str()
    }

    pub fn as_str_mut(&mut self) -> Option<&mut Str> {
        if let Self::Str(string) = self { Some(string) } else { None }
    }

    #[inline]
    pub fn is_empty_collection(&self) -> bool {
        self.view().is_empty_collection()
    }
}

impl From<Str> for Value {
    fn from(string: Str) -> Self {
        Self::Str(string)
    }
}
