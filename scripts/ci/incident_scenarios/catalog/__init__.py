"""All scenarios. Client addresses end in two digits, so that none is a prefix of another."""

from itertools import zip_longest

from . import applications, cluster, connections, contention, healthy_data, healthy_traffic, keyspace, latency, loadgen
from . import memory, messaging, shifts

_FAMILIES = (latency, memory, keyspace, healthy_data, messaging, healthy_traffic, connections, contention, cluster)

# The longest come first. The families are interleaved, so that those that need the most CPU do not run concurrently.
_INTERLEAVED = [scenario for row in zip_longest(*(family.SCENARIOS for family in _FAMILIES)) for scenario in row]
SCENARIOS = [*applications.SCENARIOS, *filter(None, _INTERLEAVED), *shifts.SCENARIOS, *loadgen.SCENARIOS]
