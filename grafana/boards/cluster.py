"""The nodes side by side: which are there, and whether one has more to do than the others."""

from board import board
from links import LOG_OF_NODE, to
from panels import durations, figures, graph, limit, log_lines, service_map, stat, steps, timeline
from promql import gauge, quantile, rate, select, total

DURATION = "hypercache_command_duration_seconds"
UPTIME = f"time() - {select('process_start_time_seconds')}"

CALLS = total(
    "rate(traces_service_graph_request_total[$__rate_interval])", "client", "client_service_node_name", "server_service_node_name"
)


def skew(by_node):
    """What the busiest node has, in terms of the average: 1 is even."""
    return f"max({by_node}) / (avg({by_node}) > 0)"


LOAD = {
    "commands": rate(DURATION + "_count", "node"),
    "keys": gauge("hypercache_store_keys", "node", where='kind="all"'),
    "memory": gauge("hypercache_store_memory_bytes", "node"),
    "connections": gauge("hypercache_connections", "node"),
    "processor time": rate("process_cpu_seconds_total", "node"),
}

BOARD = board(
    "hc-cluster",
    "Cluster",
    "Which nodes are there, and whether one has more to do than the others.",
    [
        timeline(
            "Nodes",
            "Whether Prometheus could read their /metrics.",
            {"{{node}}": select("up")},
            words={0: "down", 1: "up"},
            colours=steps("red", (1, "green")),
            height=6,
            width=12,
            links=[to("errors", "node"), LOG_OF_NODE],
        ),
        stat(
            "Up for",
            "Since the process started.",
            UPTIME,
            unit="s",
            decimals=0,
            legend="{{node}}",
            height=6,
            colours=steps("orange", (600, "green")),
            links=[LOG_OF_NODE],
        ),
        stat(
            "Versions",
            "The same number everywhere, but during an update.",
            "count by (version) (" + select("hypercache_build_info") + ")",
            unit="none",
            legend="{{version}}",
            lit=True,
            height=6,
        ),
    ],
    "What do they agree on?",
    [
        timeline(
            "Answers for all keys",
            "As each node sees it. Nodes that stand for themselves have no cluster to tell of.",
            {"{{node}}": select("hypercache_cluster_ok")},
            words={0: "no", 1: "yes"},
            colours=steps("red", (1, "green")),
            empty="No cluster",
            links=[to("errors", "node"), LOG_OF_NODE],
        ),
        graph(
            "Nodes by standing",
            "As the cluster has agreed; sighted are those that gossip takes for alive.",
            {
                "{{standing}}": "max by (standing) (" + select("hypercache_cluster_nodes") + ")",
                "sighted": "max(" + select("hypercache_cluster_sighted_nodes") + ")",
            },
            empty="No cluster",
        ),
        graph(
            "Parts of the keys by holder",
            "What nobody has is refused with CLUSTERDOWN.",
            {"{{holder}}, says {{node}}": select("hypercache_cluster_partitions")},
            empty="No cluster",
        ),
    ],
    [
        graph(
            "Copies of parts of the keys",
            "Missing are those that do not have everything yet, or whose node is down.",
            {"{{state}}": "max by (state) (" + select("hypercache_cluster_replicas") + ")"},
            empty="No cluster",
        ),
        timeline(
            "Who leads the group",
            "That agrees on what is where. Others take over within seconds.",
            {"{{node}}": select("hypercache_cluster_leads")},
            words={0: "follows", 1: "leads"},
            colours=steps("#464c54", (1, "blue")),
            empty="No cluster",
            links=[LOG_OF_NODE],
        ),
        figures(
            "What each knows",
            "The version of the map is the same everywhere; the term grows with each election.",
            {
                "map": (gauge("hypercache_cluster_map_version", "node"), "none"),
                "term": (gauge("hypercache_cluster_term", "node"), "none"),
                "leaders seen": (gauge("hypercache_cluster_leader_changes_total", "node"), "none"),
            },
        ),
    ],
    "Are the copies up to date?",
    [
        graph(
            "Behind by",
            "For how long a node has not confirmed all changes that it was to have, from the one on the left.",
            {"{{node}} → {{peer}}": select("hypercache_replication_lag_seconds")},
            unit="s",
            empty="No copies",
            links=[LOG_OF_NODE],
        ),
        graph(
            "Changes not confirmed",
            "Replies to whoever has made them, or has read them, wait.",
            {"{{node}} → {{peer}}": select("hypercache_replication_lag_entries")},
            empty="No copies",
        ),
        durations(
            "p99 of the wait for copies",
            "What a reply to a write waits for other nodes.",
            {"{{node}}": quantile(0.99, "hypercache_copies_wait_seconds", "node")},
        ),
    ],
    [
        graph(
            "Changes passed on",
            "A second; and copies of whole partitions, for nodes that had missed too much.",
            {
                "{{direction}}": rate("hypercache_replication_entries_total", "direction"),
                "copies {{outcome}}": rate("hypercache_replication_copies_total", "outcome"),
            },
            unit="ops",
            empty="No copies",
        ),
        graph(
            "Bytes passed on",
            "A second.",
            {"{{direction}}": rate("hypercache_replication_bytes_total", "direction")},
            unit="Bps",
            empty="No copies",
        ),
        graph(
            "Keys compared",
            "A second: nodes go through their copies all the time. One that differs is made anew.",
            {"{{result}}": rate("hypercache_replication_compared_keys_total", "result")},
            unit="ops",
            empty="No copies",
            links=[LOG_OF_NODE],
        ),
    ],
    "How do they talk?",
    [
        graph(
            "Requests between nodes",
            "A second, by what they are about.",
            {"{{kind}} {{outcome}}": rate("hypercache_rpc_requests_total", "kind", "outcome") + " > 0"},
            unit="reqps",
            empty="No cluster",
        ),
        durations(
            "p99 of requests between nodes",
            "",
            {"{{kind}}": quantile(0.99, "hypercache_rpc_duration_seconds", "kind")},
        ),
        graph(
            "Requests of clients passed on",
            "A second: letters to other nodes with commands of clients, commands that several nodes had a part in, clients that were sent elsewhere, and reads from copies after READONLY.",
            {
                "to {{peer}}: {{outcome}}": rate("hypercache_cluster_letters_total", "peer", "outcome"),
                "split": rate("hypercache_cluster_split_commands_total"),
                "{{reason}}": rate("hypercache_cluster_redirections_total", "reason"),
                "from copies": rate("hypercache_cluster_copy_reads_total"),
                "messages dropped": rate("hypercache_cluster_messages_dropped_total"),
            },
            unit="ops",
            empty="No cluster",
        ),
    ],
    [
        durations(
            "p99 of letters",
            "",
            {"to {{peer}}": quantile(0.99, "hypercache_cluster_letter_duration_seconds", "peer")},
        ),
        graph(
            "Gossip",
            "Datagrams a second. Dropped ones came from strangers.",
            {"{{result}}": rate("hypercache_gossip_datagrams_total", "result")},
            unit="pps",
            empty="No cluster",
        ),
        graph(
            "Doubt that others live",
            "Phi: how long they have given no sign of life, in mean times between two. Above 8 gossip takes them for dead.",
            {"{{node}} → {{peer}}": select("hypercache_gossip_phi"), "taken for dead: limit": "vector(8)"},
            overrides=[limit()],
            empty="No cluster",
        ),
    ],
    "Is the load even?",
    [
        graph(
            "The busiest node against the average",
            "1: all nodes alike. Keys that are hot or large make a difference that no new node mends.",
            {name: skew(one) for name, one in LOAD.items()},
            smallest=None,
            links=[to("effectiveness")],
        ),
        graph("Commands", "A second.", {"{{node}}": LOAD["commands"]}, unit="ops", links=[to("performance", "node")]),
        durations(
            "p99 of the service time",
            "",
            {"{{node}}": quantile(0.99, DURATION, "node")},
            links=[to("performance", "node")],
        ),
    ],
    [
        graph("Keys", "", {"{{node}}": LOAD["keys"]}, links=[to("effectiveness", "node")]),
        graph("Memory of the data", "", {"{{node}}": LOAD["memory"]}, unit="bytes", links=[to("capacity", "node")]),
        graph("Connections", "", {"{{node}}": LOAD["connections"]}, links=[to("performance", "node")]),
        graph("Processor time", "Cores in use.", {"{{node}}": LOAD["processor time"]}, links=[to("performance", "node")]),
    ],
    "Who calls whom, from the traces",
    [
        service_map("Services", "Only traced calls count. A box's menu leads to its metrics and traces.", width=12, height=10),
        graph(
            "Calls between nodes",
            "Traced ones, a second.",
            {"{{client}} {{client_service_node_name}} → {{server_service_node_name}}": CALLS},
            unit="reqps",
            height=10,
            empty="No traces",
        ),
        log_lines(
            "Starts and ends", "", "event.action:node-* AND service.node.name:${node:lucene}", height=10, links=[to("logs")]
        ),
    ],
)
