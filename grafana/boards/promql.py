"""The forms of PromQL that the panels share. Each holds its metric to what is chosen at the top of the dashboard."""

import json
import re

# The metrics that are told by store; all others are of the whole node.
BY_STORE = re.compile(
    r"^hypercache_(client_latency_|peer_commands_|command_(duration|execution)_seconds|store_(?!changes)|filter_|evicted_|writes_refused_|snapshot_"
    r"|expired_|expiry_lag_|prefix_|queue_|search_|transactions_)"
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


def over_range(expression: str) -> str:
    """An expression of rates, evaluated once for the whole time range."""
    return expression.replace("[$__rate_interval]", "[$__range] @ end()")


def occurred(expression: str) -> str:
    """The series of rates that were above zero in the time range, with their zeros, so that a burst has an end."""
    return f"({expression}) and ({over_range(expression)}) > 0"


def top(expression: str, count: int = 8) -> str:
    """The largest series of rates in the time range. A choice at each step would change from point to point."""
    return f"({expression}) and topk({count}, ({over_range(expression)}) > 0)"


def largest(metric: str, *by: str, count: int = 8, of: str = "sum") -> str:
    """The series of a gauge with the highest peaks in the time range."""
    peaks = total(f"max_over_time({select(metric)}[$__range] @ end())", *by, of=of)
    return f"{gauge(metric, *by, of=of)} and topk({count}, {peaks} > 0)"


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


def labelled(expression: str, **templates: str) -> str:
    """Adds labels. `{name}` in a template stands for the series' label of that name."""
    for label, template in templates.items():
        names = re.findall(r"{(\w+)}", template)
        text = template.format(**{name: f"${{{number}}}" for number, name in enumerate(names, 1)})
        source = names[0] if names else ""
        if len(names) > 1:
            # Label values are user text, which is unlikely to contain the unit separator.
            expression = f'label_join({expression}, "{label}", "\\x1f", {json.dumps(names)[1:-1]})'
            source = label
        groups = "\\x1f".join(["(?s:(.*))"] * len(names))
        expression = f'label_replace({expression}, "{label}", "{text}", "{source}", "{groups}")'
    return expression


def first_of(expression: str, label: str, *sources: str) -> str:
    """Adds a label with the value of the first source label that is not empty."""
    for source in reversed(sources):
        expression = f'label_replace({expression}, "{label}", "$1", "{source}", "(?s:(.+))")'
    return expression


def spelled(**numbers: str) -> str:
    """One series with the value 1, whose labels have the values of these single-series expressions."""
    first, *others = (f'count_values("{name}", {number})' for name, number in numbers.items())
    for name, other in zip(list(numbers)[1:], others, strict=True):
        first = f"({first} * on () group_left ({name}) {other})"
    return first


def with_client_names(expression: str) -> str:
    return f'label_replace({expression}, "client", "(unnamed)", "client", "")'
