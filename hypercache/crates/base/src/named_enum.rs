//! Enums whose variants have a name in metrics, logs or reports.

/// Declares a fieldless enum with the list `ALL`, and with a method, given after `as`, that returns a variant's name.
/// A discriminant is written in parentheses: `Ping(3) = "ping"`.
#[macro_export]
macro_rules! named_enum {
    (
        $(#[$meta:meta])*
        $visibility:vis enum $type:ident as $method:ident {
            $($(#[$doc:meta])* $variant:ident $(($number:literal))? = $name:literal,)*
        }
    ) => {
        $(#[$meta])*
        #[derive(Debug, Clone, Copy, PartialEq, Eq)]
        $visibility enum $type { $($(#[$doc])* $variant $(= $number)?,)* }

        impl $type {
            /// All variants, in the order of their declaration.
            pub const ALL: [Self; [$($name),*].len()] = [$(Self::$variant),*];

            /// The variant's name in metrics, logs and reports.
            pub const fn $method(self) -> &'static str {
                match self { $(Self::$variant => $name,)* }
            }
        }
    };
}
