"""The forms of PromQL that the panels share. Each holds its metric to what is chosen at the top of the dashboard."""

import re

# The metrics that are told by store; all others are of the whole node.
BY_STORE = re.compile(
    r"^hypercache_(client_latency_|peer_commands_|command_(duration|execution)_seconds|store_(?!changes)|filter_|evicted_|writes_refused_|snapshot_"
    r"|expired_|expiry_lag_|prefix_|queue_|search_)"
)


# Other programs have them, too.
SHARED = re.compile(r"^(up|process_\w+|http_server_\w+)$")


def select(metric, where=""):
    """The metric's series of the chosen nodes and stores."""
    chosen = ['node=~"$node"']
    if BY_STORE.match(metric):
        chosen.append('store=~"$store"')
    if SHARED.match(metric):
        chosen.append('job="hypercache"')
    return metric + "{" + ",".join(chosen + [where] * bool(where)) + "}"


def total(series, *by, of="sum"):
    return f"{of} by ({', '.join(by)}) ({series})" if by else f"{of}({series})"


def rate(metric, *by, where=""):
    """A second, of a counter."""
    return total(f"rate({select(metric, where)}[$__rate_interval])", *by)


def more(metric, *by, where=""):
    """How much a counter has grown from point to point."""
    return total(f"increase({select(metric, where)}[$__rate_interval])", *by)


def gauge(metric, *by, where="", of="sum"):
    return total(select(metric, where), *by, of=of)


def top(expression):
    """The ten series that were largest in the time that is shown: by each moment there would be others from point to point."""
    in_all = expression.replace("[$__rate_interval]", "[$__range] @ end()")
    return f"({expression}) and topk(10, {in_all})"


def quantile(part, histogram, *by, where=""):
    """Nothing where nothing was measured: a series without a number would stand in the legend all the same."""
    return f"histogram_quantile({part}, {rate(histogram + '_bucket', *by, 'le', where=where)}) >= 0"


def buckets(histogram, where=""):
    """For a heatmap."""
    return more(histogram + "_bucket", "le", where=where)


def share(counter, part, *by):
    """The part of a counter's growth that a matcher selects, 0 to 1; nothing where there is no growth."""
    return f"{rate(counter, *by, where=part)} / ({rate(counter, *by)} > 0)"


def ratio(gauge_of_part, gauge_of_whole):
    """Series by series; nothing where the whole is 0, which stands for no limit."""
    return f"{gauge_of_part} / ({gauge_of_whole} > 0)"


def or_else(value, expression, given):
    """`value` if the expression is empty although the query `given` has data."""
    return f"({expression}) or on() {value} * group({given})"


def while_up(expression):
    """Empty while no selected node is up. Rates and recorded averages would otherwise outlive their nodes."""
    return f"({expression}) and on() ({select('up')} == 1)"
