"""A network device that delays packets, for kernels without netem."""

import collections
import fcntl
import os
import select
import struct
import subprocess
import threading
import time

# From linux/if_tun.h: bare packets, without a header of the device.
TUNSETIFF = 0x400454CA
IFF_TUN, IFF_NO_PI = 0x0001, 0x1000
PACKET_BYTES_MAX = 1 << 16


class SlowWire:
    """Packets routed by `TABLE` arrive on the device again `delay` seconds later."""

    NAME, TABLE = "slow", 100

    def __init__(self) -> None:
        self.delay = 0.0
        self.device = os.open("/dev/net/tun", os.O_RDWR | os.O_NONBLOCK)
        fcntl.ioctl(self.device, TUNSETIFF, struct.pack("16sH", self.NAME.encode(), IFF_TUN | IFF_NO_PI))
        for command in (
            ("link", "set", self.NAME, "up"),
            ("route", "add", "default", "dev", self.NAME, "table", str(self.TABLE)),
        ):
            subprocess.run(("ip", *command), check=True)
        threading.Thread(target=self.pass_on, daemon=True).start()

    def pass_on(self) -> None:
        waiting = collections.deque[tuple[float, bytes]]()
        while True:
            timeout = max(waiting[0][0] - time.monotonic(), 0) if waiting else None
            if select.select([self.device], [], [], timeout)[0]:
                packet = os.read(self.device, PACKET_BYTES_MAX)
                waiting.append((time.monotonic() + self.delay, packet))
            while waiting and waiting[0][0] <= time.monotonic():
                os.write(self.device, waiting.popleft()[1])
