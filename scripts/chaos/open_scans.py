"""Scans that pause halfway, while the cluster changes."""

import pathlib
import sys

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1] / "lib"))

from resp_client import Connection

ELEMENTS = frozenset(b"scanned:%d" % number for number in range(2000))
COMMANDS = ["SCAN", "HSCAN scanned-hash", "SSCAN scanned-set", "ZSCAN scanned-zset"]


class OpenScans:
    def __init__(self, address: str) -> None:
        """Writes the elements, and reads about half of them with each command."""
        self.missing = {command: set(ELEMENTS) for command in COMMANDS}
        self.cursors = dict.fromkeys(COMMANDS, "0")
        with Connection(address) as connection:
            connection.ask_all([[b"SET", element, b"1"] for element in ELEMENTS])
            connection.ask_all([[b"HSET", b"scanned-hash", element, b"1"] for element in ELEMENTS])
            connection.ask_all([[b"SADD", b"scanned-set", element] for element in ELEMENTS])
            connection.ask_all([[b"ZADD", b"scanned-zset", b"1", element] for element in ELEMENTS])
            for command in COMMANDS:
                while command in self.cursors and len(self.missing[command]) > len(ELEMENTS) // 2:
                    self.read_page(connection, command)

    def read_page(self, connection: Connection, command: str) -> None:
        cursor, page = connection.ask(*command.split(), self.cursors.pop(command), "COUNT", "20")
        self.missing[command].difference_update(page)
        if cursor != b"0":
            self.cursors[command] = cursor.decode()

    def finish(self, address: str) -> dict[str, int]:
        """Returns the commands that have missed elements, and how many."""
        with Connection(address) as connection:
            for command in COMMANDS:
                while command in self.cursors:
                    self.read_page(connection, command)
        return {command: len(missing) for command, missing in self.missing.items() if missing}
