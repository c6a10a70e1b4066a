"""Checks that the transfer workload passes on Redis, and that it detects each kind of damage. Requires redis-server."""

import pathlib
import sys
import tempfile
import time
import unittest
from unittest import mock

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1] / "lib"))

import transfers
from local_server import Server


class Audit(unittest.TestCase):
    def setUp(self):
        directory = self.enterContext(tempfile.TemporaryDirectory(prefix="hypercache-transfers."))
        self.server = self.enterContext(Server("redis", ["redis-server"], directory))
        self.server.wait_until_ready()
        self.load = transfers.Transfers([self.server.address] * 2, "0", seed=1)
        self.load.open_accounts()

    def transfer(self):
        deadline = time.monotonic() + 60
        with self.load:
            while min(self.load.acknowledged[kind] for kind in transfers.KINDS) < 5:
                self.assertLess(time.monotonic(), deadline, "too few transfers were acknowledged")
                time.sleep(0.01)
        return self.load.check(self.server.address)

    def test_a_partly_applied_transfer_is_detected(self):
        without_credit = transfers.SCRIPT.replace("redis.call('INCRBY', ARGV[2], ARGV[3])", "")
        with mock.patch.object(transfers, "SCRIPT", without_credit):
            self.assertIn("in total, not 32000", "".join(self.transfer()))

    def test_lost_and_repeated_transfers_are_detected(self):
        self.assertEqual(self.transfer(), [])
        with self.server.connect() as connection:
            connection.ask("SET", "transfers:script", str(self.load.acknowledged["script"] - 1))
            connection.ask("SET", "transfers:transaction", str(self.load.sent["transaction"] + 1))
        repeated, lost = self.load.check(self.server.address)
        self.assertRegex(repeated, r"^transaction: \d+ transfers were sent")
        self.assertRegex(lost, r"^script: \d+ transfers were acknowledged")


if __name__ == "__main__":
    unittest.main()
