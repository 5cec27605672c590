"""Delays IP packets in a TUN device, because many kernels lack netem. Use it in a network namespace of your own."""

import collections
import fcntl
import os
import select
import struct
import threading
import time
from pathlib import Path

from harness import Skip
from namespaces import ip

TUNSETIFF, IFF_TUN, IFF_NO_PI = 0x400454ca, 0x1, 0x1000


class PacketDelay:
    """PacketDelay returns each packet that is routed to `device` to the kernel later. Its thread lasts until exit."""

    device = "delay"

    def __init__(self, seconds):
        self.seconds, self.delayed = seconds, 0
        try:
            self._tun = os.open("/dev/net/tun", os.O_RDWR)
        except OSError as error:
            raise Skip(f"cannot delay packets: {error}") from error
        fcntl.ioctl(self._tun, TUNSETIFF, struct.pack("16sH22x", self.device.encode(), IFF_TUN | IFF_NO_PI))
        for setting in Path("/proc/sys/net/ipv4/conf").glob("*/rp_filter"):
            setting.write_text("0")
        ip("link", "set", self.device, "up")
        threading.Thread(target=self._serve, daemon=True).start()

    def _serve(self):
        held = collections.deque()
        while True:
            if select.select([self._tun], [], [], max(0, held[0][0] - time.monotonic()) if held else None)[0]:
                held.append((time.monotonic() + self.seconds, os.read(self._tun, 1 << 16)))
            while held and held[0][0] <= time.monotonic():
                packet = held.popleft()[1]
                os.write(self._tun, packet)
                self.delayed += packet[0] >> 4 == 4  # the device sends IPv6 solicitations by itself
