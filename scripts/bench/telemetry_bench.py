"""Measures telemetry overhead: the same binary with telemetry off, with its defaults, and with every command logged.

Spans go to the span_sink example. Values are medians over the rounds. Requires redis-benchmark.
"""

import pathlib
import tempfile

import race
from harness.server import Server
from span_export import span_receiver

# Metrics are always there: what can be switched off are spans, lines and the statistics by key pattern.
OFF = {
    "telemetry": {"log": {"stdout": False, "files": False, "command_log": "off"}, "tracing": {"mode": "off"}},
    "cache": {"parameters": {"prefix-samples": 0}},
}
SETTINGS = {
    "telemetry off": OFF,
    "defaults": {"telemetry": {"log": {"stdout": False}}},
    "every command logged": {"telemetry": {"log": {"stdout": False, "command_log": "all"}}},
}


def main():
    options = race.options(__doc__)
    options.add_argument("--span-sink", required=True, metavar="PROGRAM", help="the span_sink example")
    options.add_argument("--rounds", type=int, default=7)
    options.add_argument("--requests", type=int, default=1_000_000, help="requests per run; one eighth of this without pipelining")
    options.add_argument("--pipelines", type=int, nargs="+", default=[1, 16])
    chosen = options.parse_args()
    commands = {"SET": ("SET", "key:__rand_int__", race.VALUE), "GET": ("GET", "key:__rand_int__")}
    loads = [race.Load(name, command, pipeline) for pipeline in chosen.pipelines for name, command in commands.items()]
    with tempfile.TemporaryDirectory(prefix="hypercache-telemetry-bench.") as folder, span_receiver([chosen.span_sink]):
        servers = {
            name: Server("hypercache", [chosen.node], pathlib.Path(folder) / name.replace(" ", "-"), sections=sections)
            for name, sections in SETTINGS.items()
        }
        with race.ready(servers):
            bench = race.Race(servers, "telemetry off", chosen.requests)
            bench.run(loads, chosen.rounds)
    bench.report(loads, chosen)


if __name__ == "__main__":
    main()
