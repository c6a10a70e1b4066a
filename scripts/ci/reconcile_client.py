"""Clients that record the outcome and latency of every command."""

import http.client
import json
import time
from dataclasses import dataclass

from harness.resp import Connection, Refused


@dataclass(frozen=True)
class Call:
    """A command as the client, a log line or a span reports it."""

    command: str
    error: str | None
    seconds: float
    weight: float = 1


class RespClient:
    def __init__(self, address: str, store: str) -> None:
        self.connection = Connection(address)
        self.connection.ask("SELECT", store)

    def send(self, *words: str, times: int = 1) -> None:
        self.command, self.started = words[0], time.monotonic()
        self.connection.send(*[words] * times)

    def receive(self) -> Call:
        error = None
        try:
            self.connection.reply()
        except Refused as refused:
            error = str(refused).split()[0].removeprefix("-")
        except ConnectionError:
            # In an unsharded store, the node closes the connection instead of sending "ERR ... did not respond".
            error = "ERR"
        return Call(self.command, error, time.monotonic() - self.started)


class HttpClient:
    def __init__(self, address: str, store: str) -> None:
        self.connection, self.store = http.client.HTTPConnection(address, timeout=60), store

    def send(self, *words: str) -> None:
        # The node closes idle HTTP connections, so each request gets a new one.
        self.connection.close()
        self.connection.connect()
        self.command, self.started = words[0], time.monotonic()
        if self.command == "SET":
            self.connection.request("PUT", f"/api/cache/{words[1]}?store={self.store}", words[2])
        else:
            self.connection.request("POST", f"/api/command?store={self.store}", json.dumps(words))

    def receive(self) -> Call:
        response = self.connection.getresponse()
        body = response.read()
        error = json.loads(body)["code"] if response.status >= 400 else None
        return Call(self.command, error, time.monotonic() - self.started)


Client = RespClient | HttpClient


def call(client: Client, *words: str) -> Call:
    client.send(*words)
    return client.receive()
