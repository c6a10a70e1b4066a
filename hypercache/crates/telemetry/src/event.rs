//! Structured events. Other modules say what happened, and this crate decides how to log and count it.

use std::net::SocketAddr;

use tracing::Value;

use crate::changes::ChangeEvent;
use crate::line::Stream;
use crate::message::{Message, Shown};
use crate::watched::Watched;

/// An event's catalogue entry.
#[derive(Debug, Clone, Copy)]
pub struct EventInfo {
    /// `subject.past_participle`; the line's `event.action` is the same with dashes.
    pub name: &'static str,
    /// Upper-case level.
    pub level: &'static str,
    pub stream: Stream,
    /// `event.category`.
    pub category: &'static [&'static str],
    /// `event.type`.
    pub kind: &'static [&'static str],
    /// `event.outcome`: success, failure or unknown.
    pub outcome: &'static str,
    /// The format string of its message, with the optional parts in brackets.
    pub message: &'static str,
    /// ECS names of its fields, each with its JSON type: string, integer, float, boolean or address.
    pub fields: &'static [(&'static str, &'static str)],
    /// The names that the message has for these fields, in the same order.
    pub arguments: &'static [&'static str],
    /// Whether a diagnosis receives it. By default, only errors are watched.
    pub is_watched: bool,
}

impl EventInfo {
    /// Its `event.action`.
    pub fn action(&self) -> String {
        self.name.replace(['.', '_'], "-")
    }

    /// Compares its `event.action` without allocating.
    pub fn has_action(&self, action: &str) -> bool {
        self.name.split(['.', '_']).eq(action.split('-'))
    }
}

/// Something that happened. Other modules call only `emit`.
pub trait Event {
    const INFO: EventInfo;
    /// Writes its message.
    fn describe(&self, message: &Message);
    /// Writes one structured line. Inside a sampled span, it also becomes a span event.
    fn log(&self);
    /// Updates the event's metrics, if it has any.
    fn measure(&self) {}
    /// The change that it stands for, if any.
    fn change(&self) -> Option<ChangeEvent> {
        None
    }
    fn emit(&self) {
        self.measure();
        if let Some(change) = self.change() {
            Watched::add_change(Self::INFO.name, &change);
        }
        self.log();
    }
}

/// A type for event fields. Its JSON type never changes, and it allocates nothing unless the line is logged.
pub trait EventField {
    /// The JSON type.
    const TYPE: &'static str;
    fn value(&self) -> impl Value + '_;
    fn shown(&self) -> Shown<'_>;
}

macro_rules! plain_fields {
    ($json:literal, $shown:expr, $($type:ty)*) => { $(
        impl EventField for $type {
            const TYPE: &'static str = $json;
            fn value(&self) -> impl Value + '_ {
                *self
            }
            fn shown(&self) -> Shown<'_> {
                $shown(*self)
            }
        }
    )* };
}
plain_fields!("integer", |number| Shown::Integer(number as i128), u8 u16 u32 u64 usize i64);
plain_fields!("float", Shown::Float, f64);
plain_fields!("boolean", Shown::Flag, bool);
plain_fields!("string", Shown::Text, &str);

/// An address becomes two log fields: the host and the port.
impl EventField for SocketAddr {
    const TYPE: &'static str = "address";
    fn value(&self) -> impl Value + '_ {
        tracing::field::display(*self)
    }
    fn shown(&self) -> Shown<'_> {
        Shown::Address(*self)
    }
}

/// `None` is omitted from the line.
impl<T: EventField> EventField for Option<T> {
    const TYPE: &'static str = T::TYPE;
    fn value(&self) -> impl Value + '_ {
        self.as_ref().map(EventField::value)
    }
    fn shown(&self) -> Shown<'_> {
        self.as_ref().map_or(Shown::Nothing, EventField::shown)
    }
}

/// Declares events as plain structs: level, stream, categories, types, outcome, name, message, then the fields with
/// their ECS names, then optionally whether a diagnosis watches it, what it changes, and what it measures.
///
/// The message is a sentence that names fields, such as `"Snapshot of store {store} failed" [": {message}"]`. The
/// module `message` describes how the fields read.
macro_rules! events {
    ($(
        $(#[$doc:meta])*
        $level:ident $stream:ident [$($category:literal)*] [$($kind:literal)*] $outcome:ident $name:literal
        $message:literal $([$optional:literal] $($rest:literal)?)*
        $event:ident $(<$life:lifetime>)? { $($(#[$field_doc:meta])* $field:ident: $type:ty as $key:literal),* $(,)? }
        $(watched $watched:literal)?
        $(changes |$changed:ident| $change:expr)?
        $(=> |$this:ident| $measure:expr)? ;
    )*) => {
        $(
            $(#[$doc])*
            pub struct $event $(<$life>)? { $($(#[$field_doc])* pub $field: $type),* }

            impl $(<$life>)? $crate::event::Event for $event $(<$life>)? {
                const INFO: $crate::event::EventInfo = $crate::event::EventInfo {
                    name: $name,
                    level: stringify!($level),
                    stream: $crate::line::Stream::$stream,
                    category: &[$($category),*],
                    kind: &[$($kind),*],
                    outcome: stringify!($outcome),
                    message: concat!($message, $("[", $optional, "]", $($rest,)?)*),
                    fields: &[$(($key, <$type as $crate::event::EventField>::TYPE)),*],
                    arguments: &[$(stringify!($field)),*],
                    is_watched: matches!(stringify!($level).as_bytes(), b"ERROR") $(|| $watched)?,
                };
                fn describe(&self, out: &$crate::message::Message) {
                    $(
                        let shown = $crate::event::EventField::shown(&self.$field);
                        let $field = out.argument(stringify!($field), $key, shown);
                        // A message need not name every field.
                        let _ = &$field;
                    )*
                    out.push(format_args!($message));
                    $(
                        out.push_optional(format_args!($optional));
                        $(out.push(format_args!($rest));)?
                    )*
                }
                fn log(&self) {
                    ::tracing::event!(
                        name: $name,
                        target: $crate::line::Stream::$stream.target(),
                        ::tracing::Level::$level,
                        {
                            message = ::tracing::field::debug($crate::message::Lazy(self)),
                            $($key = $crate::event::EventField::value(&self.$field),)*
                        }
                    );
                }
                $(fn change(&self) -> Option<$crate::ChangeEvent> { let $changed = self; $change.into() })?
                $(fn measure(&self) { let $this = self; $measure })?
            }
        )*
        /// Every event of this file.
        pub const CATALOGUE: &[$crate::event::EventInfo] =
            &[$(<$event as $crate::event::Event>::INFO),*];
    };
}
pub(super) use events;
