"""Gives the nodes of a benchmark a receiver for their spans."""

import contextlib
import os
import subprocess
from collections.abc import Iterator


@contextlib.contextmanager
def span_receiver(command: list[str]) -> Iterator[None]:
    """Runs the span_sink example. Nodes that start meanwhile export their spans to it."""
    with subprocess.Popen(command, stdout=subprocess.PIPE, text=True) as sink:
        try:
            os.environ["OTEL_EXPORTER_OTLP_ENDPOINT"] = next(iter(sink.stdout or ())).strip()
            yield
        finally:
            sink.kill()
