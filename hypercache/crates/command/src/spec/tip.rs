//! Command tips, which tell cluster clients and proxies where to send a command and how to merge the replies.
//!
//! The tips describe the cluster port, where a node answers only for the keys that it leads. The ordinary port returns the
//! same tips, beca/// A tip in the reply to `COMMAND INFO`.
named_enum! {
    pub enum Tip as name {
        Nondeterministic = "nondeterministic_output",
        Unordered = "nondeterministic_output_order",
        AllNodes = "request_policy:all_nodes",
        AllShards = "request_policy:all_shards",
        MultiShard = "request_policy:multi_shard",
        SpecialRequest = "request_policy:special",
        AggLogicalAnd = "response_policy:agg_logical_and",
        AggMin = "response_policy:agg_min",
        AggSum = "response_policy:agg_sum",
        AllSucceeded = "response_policy:all_succeeded",
        OneSucceeded = "response_policy:one_succeeded",
        SpecialResponse = "response_policy:special",
    }
}

use hypercache_base::named_enum;

impl Tip {
    /// Whether it is a request or response policy.
    pub const fn is_policy(self) -> bool {
        !matches!(self, Self::Nondeterministic | Self::Unordered)
    }
}
