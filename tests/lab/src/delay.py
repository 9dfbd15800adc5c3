"""Forwards the frames between two tap devices after a delay: delay.py TAP TAP SECONDS."""

import fcntl
import os
import select
import struct
import sys
import time
from collections import deque

TUNSETIFF = 0x400454CA
TAP_WITHOUT_HEADER = 0x0002 | 0x1000
FRAME_MAX = 65536
# Further frames are dropped, as by a switch.
QUEUE_MAX = 100_000


def open_tap(name: str) -> int:
    tap = os.open("/dev/net/tun", os.O_RDWR)
    fcntl.ioctl(tap, TUNSETIFF, struct.pack("16sH22x", name.encode(), TAP_WITHOUT_HEADER))
    return tap


def forward(first: int, second: int, delay_s: float) -> None:
    other_end = {first: second, second: first}
    queue: deque[tuple[float, int, bytes]] = deque()

    while True:
        # Unlike poll, select has a timeout in microseconds.
        timeout_s = max(0.0, queue[0][0] - time.monotonic()) if queue else None
        readable, _, _ = select.select([first, second], [], [], timeout_s)

        for tap in readable:
            frame = os.read(tap, FRAME_MAX)
            if len(queue) < QUEUE_MAX:
                queue.append((time.monotonic() + delay_s, other_end[tap], frame))

        while queue and queue[0][0] <= time.monotonic():
            _, tap, frame = queue.popleft()
            os.write(tap, frame)


if __name__ == "__main__":
    forward(open_tap(sys.argv[1]), open_tap(sys.argv[2]), float(sys.argv[3]))
