#!/usr/bin/env python3
"""Copies all keys from a running Redis or Valkey server to a node, then keeps copying changes.

When the script reports "up to date", point the applications at the node and press Ctrl-C. With
--once it exits by itself at that point. While the node refuses any key, it reports "incomplete"
instead. The exit status is 1 if the node lacks keys.

The script follows changes through keyspace notifications. It sets notify-keyspace-events on the
source and restores the old value on exit. Database N is copied to the store with index N. Keys that
exist only on the node are kept.
"""

import argparse
import os
import pathlib
import sys
import threading
import time

from lib.password_file import read_password
from lib.resp_client import Connection, Refused

BATCH = 200
# By key (K), and about everything but misses and new keys, whose writes are told as well.
EVENTS = "KA"


def connect(address, password_file, database=0):
    connection = Connection(address)
    if password_file:
        connection.ask("AUTH", read_password(password_file))
    connection.ask("SELECT", str(database))
    return connection


def databases(source):
    return [int(name.removeprefix("db")) for name in source.info("keyspace") if name.startswith("db")]


def search_indexes(server: Connection) -> set[bytes]:
    """Empty if the server has no search commands or denies FT._LIST."""
    try:
        return set(server.ask("FT._LIST"))
    except Refused:
        return set()


class Changes(threading.Thread):
    """Gathers which keys the source says were changed."""

    def __init__(self, connection):
        super().__init__(daemon=True)
        self.connection, self.keys, self.ended = connection, {}, None
        connection.socket.settimeout(None)
        connection.send([b"PSUBSCRIBE", b"__keyspace@*__:*"])
        connection.reply()
        self.start()

    def run(self):
        try:
            while True:
                _, _, channel, _ = self.connection.reply()
                place, key = channel.split(b"__:", 1)
                self.keys.setdefault(int(place.split(b"@")[1]), set()).add(key)
        except (OSError, Refused) as error:
            self.ended = error

    def take(self, database):
        """Some of the keys that are to be copied again."""
        if self.ended:
            raise ConnectionError(f"lost the keyspace notifications of the source ({self.ended}); run the script again")
        keys = self.keys.get(database, set())
        return [keys.pop() for _ in range(min(BATCH, len(keys)))]


class Copy:
    """One database on its way."""

    def __init__(self, source, target, database):
        self.source, self.target, self.database = source, target, database
        self.cursor, self.copied, self.refused = b"", 0, {}

    def copy(self, keys):
        if not keys:
            return
        self.source.send(*([word, key] for key in keys for word in (b"DUMP", b"PTTL")))
        requests = []
        for key in keys:
            value, left = self.source.reply(), int(self.source.reply())
            gone = value is None or left == -2
            requests.append([b"DEL", key] if gone else [b"RESTORE", key, b"%d" % (0 if left < 0 else max(left, 1)), value, b"REPLACE"])
        self.target.send(*requests)
        for request in requests:
            try:
                self.target.reply()
                self.copied += request[0] == b"RESTORE"
                self.refused.pop(request[1], None)
            except Refused as refusal:
                self.refused[request[1]] = refusal

    def copy_next_page(self):
        """Goes through all keys, some each time; whether there are more."""
        if self.cursor == b"0":
            return False
        self.cursor, keys = self.source.ask("SCAN", (self.cursor or b"0").decode(), "COUNT", str(BATCH))
        self.copy(keys)
        return True


def follow(copies, changes, once, wanted, begin):
    """Copies until nothing is left, or until Ctrl-C."""
    told, was_busy = 0, True
    while True:
        # A database may get its first key at any time.
        known = {copy.database for copy in copies}
        copies.extend(begin(database) for database in sorted({*wanted, *list(changes.keys)} - known))
        busy = any([copy.copy_next_page() for copy in copies])
        for copy in copies:
            changed = changes.take(copy.database)
            copy.copy(changed)
            busy = busy or bool(changed)
        copied, refused = sum(copy.copied for copy in copies), sum(len(copy.refused) for copy in copies)
        if busy != was_busy or (busy and time.monotonic() - told > 1):
            told, was_busy = time.monotonic(), busy
            idle = f"incomplete: the node refused {refused} keys" if refused else "up to date"
            print(f"{copied} keys copied, {'in progress' if busy else idle}", flush=True)
        if not busy and (once or (refused and not copied)):
            return
        if not busy:
            time.sleep(0.05)


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--source", default="127.0.0.1:6379", metavar="HOST:PORT", help="Redis or Valkey server (default: %(default)s)")
    parser.add_argument("--source-password-file", type=pathlib.Path, metavar="FILE", help="file that contains the source's password")
    parser.add_argument("--target", default="127.0.0.1:8080", metavar="HOST:PORT", help="HyperCache node (default: %(default)s)")
    parser.add_argument("--target-password-file", type=pathlib.Path, metavar="FILE", help="file that contains the node's password")
    parser.add_argument("--once", action="store_true", help="exit when the node is up to date")
    chosen = parser.parse_args()

    control = connect(chosen.source, chosen.source_password_file)
    before = control.ask("CONFIG", "GET", "notify-keyspace-events")[1].decode()
    copies = []
    with connect(chosen.target, chosen.target_password_file) as target:
        for name in sorted(search_indexes(control) - search_indexes(target)):
            warning = f'search index "{os.fsdecode(name)}": not carried over, so create it again with FT.CREATE'
            print(f"warning: {warning}", file=sys.stderr)

    def begin(database):
        source = connect(chosen.source, chosen.source_password_file, database)
        return Copy(source, connect(chosen.target, chosen.target_password_file, database), database)

    try:
        control.ask("CONFIG", "SET", "notify-keyspace-events", "".join(sorted(set(before + EVENTS))))
        # Before the first key is read: so no change is missed.
        changes = Changes(connect(chosen.source, chosen.source_password_file))
        follow(copies, changes, chosen.once, databases(control) or [0], begin)
    except KeyboardInterrupt:
        print()
    finally:
        control.ask("CONFIG", "SET", "notify-keyspace-events", before)
    for copy in copies:
        for key, refusal in copy.refused.items():
            print(f"database {copy.database}, {os.fsdecode(key)}: {refusal}", file=sys.stderr)
    if not copies or any(copy.cursor != b"0" for copy in copies):
        print("copy_from_redis.py: stopped before all keys were copied", file=sys.stderr)
        return 1
    return 1 if any(copy.refused for copy in copies) else 0


if __name__ == "__main__":
    try:
        sys.exit(main())
    except (OSError, Refused) as error:
        sys.exit(f"copy_from_redis.py: {error}")
