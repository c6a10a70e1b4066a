//! The reasons for rejecting an ACL rule.

use hypercache_base::named_enum;

named_enum! {
    /// What is wrong with a rule, with Redis's error message.
    pub enum Fault as text {
        /// The rule is not recognized, or its pattern contains whitespace.
        Syntax = "Syntax error",
        /// There is no such command or category.
        UnknownCommand = "Unknown command or category name in ACL",
        /// A key pattern follows a rule that allows all keys.
        KeysAfterAll = "Adding a pattern after the * pattern (or the 'allkeys' flag) is not valid and does not have any \
             effect. Try 'resetkeys' to start with an empty list of patterns",
        /// A channel pattern follows a rule that allows all channels.
        ChannelsAfterAll = "Adding a pattern after the * pattern (or the 'allchannels' flag) is not valid and does not have \
             any effect. Try 'resetchannels' to start with an empty list of channels",
        /// The password to remove does not exist.
        NoSuchPassword = "The password you are trying to remove from the user does not exist",
        /// The hash is not a SHA-256 digest in lowercase hexadecimal.
        BadHash = "The password hash must be exactly 64 characters and contain only lowercase hexadecimal characters",
        /// The rule restricts the first argument of a subcommand.
        FirstArgumentOfSubcommand = "Allowing first-arg of a subcommand is not supported",
    }
}
