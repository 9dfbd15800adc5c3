"""Tags and untags frames between two tap devices, as a switch does: vlan.py UNTAGGED TAGGED VLAN.

The machine's kernel may lack VLANs.
"""

import fcntl
import os
import select
import struct
import sys

TUNSETIFF = 0x400454CA
TAP_WITHOUT_HEADER = 0x0002 | 0x1000
FRAME_MAX = 65536
# IEEE 802.1Q: the tag follows the two hardware addresses.
TAG_TYPE = 0x8100
TAG_START = 12
TAG_END = 16


def open_tap(name: str) -> int:
    tap = os.open("/dev/net/tun", os.O_RDWR)
    fcntl.ioctl(tap, TUNSETIFF, struct.pack("16sH22x", name.encode(), TAP_WITHOUT_HEADER))
    return tap


def forward(untagged: int, tagged: int, vlan: int) -> None:
    tag = struct.pack("!HH", TAG_TYPE, vlan)

    while True:
        readable, _, _ = select.select([untagged, tagged], [], [])

        if untagged in readable:
            frame = os.read(untagged, FRAME_MAX)
            os.write(tagged, frame[:TAG_START] + tag + frame[TAG_START:])

        if tagged in readable:
            frame = os.read(tagged, FRAME_MAX)
            if frame[TAG_START:TAG_END] == tag:
                os.write(untagged, frame[:TAG_START] + frame[TAG_END:])


if __name__ == "__main__":
    forward(open_tap(sys.argv[1]), open_tap(sys.argv[2]), int(sys.argv[3]))
