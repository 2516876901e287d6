"""Simulates distant network peers for tests whose servers and clients all run on 127.0.0.1.

`Links()` moves this process to a network namespace of its own; create it before any thread. There,
a connection to the address `far(ms, mbit)` reaches the same port of 127.0.0.1, over a link with
that round trip and rate. The address itself encodes the link, as 127.NUMBER.MBIT.MS. Its packets go
to a TUN device. A relay process holds each packet back, and then returns it with its addresses
swapped. So TCP on both sides is the kernel's, with the MTU and the buffer limits of a stock Debian.

Round trips are counted, not timed, so that a busy machine does not change the result. A packet's
depth is one more than that of the deepest packet that its sender has received on the connection.
For example, the SYN has depth 1, its reply 2, a request 3 and the response 4, which is one round
trip after the handshake. A pause of the relay adds no round trip. A peer that pauses between two
writes adds at most one.
"""
import collections
import contextlib
import ctypes
import fcntl
import heapq
import itertools
import mmap
import os
import pathlib
import select
import struct
import subprocess
import time
import unittest

CLONE_NEWNET = 0x40000000
TUNSETIFF, TUNSETOFFLOAD = 0x400454CA, 0x400454D0
IFF_TUN, IFF_NO_PI, IFF_VNET_HDR, TUN_F_CSUM, TUN_F_TSO4 = 0x1, 0x1000, 0x4000, 0x1, 0x2
IP_AT, TCP_AT = 10, 30  # after the header that describes a batch of packets
SYN = 0x02
SETTINGS = {"tcp_rmem": "4096 131072 6291456", "tcp_wmem": "4096 16384 4194304",
            "tcp_no_metrics_save": "1", "tcp_slow_start_after_idle": "0", "conf/far/route_localnet": "1"}


class NoLinks(unittest.SkipTest):
    """This process cannot create a network namespace with a TUN device."""


def far(ms, mbit=0, number=1):
    """Each `number` is another link. A rate of 0 is unlimited. All are below 256."""
    return f"127.{number}.{mbit}.{ms}"


def relay(device, owner, depths, is_cut):
    in_flight, order = [], itertools.count()
    free_at, received = collections.defaultdict(float), collections.Counter()
    while True:
        wait_s = max(in_flight[0][0] - time.monotonic(), 0) if in_flight else None
        ready = select.select([device, owner], [], [], wait_s)[0]
        if owner in ready:
            return
        now = time.monotonic()
        packet = os.read(device, 1 << 17) if ready else b""
        if len(packet) >= TCP_AT + 20 and packet[IP_AT] == 0x45 and not is_cut[packet[IP_AT + 17]]:
            near, link, source, target = struct.unpack_from("!4s4sHH", packet, IP_AT + 12)
            if packet[TCP_AT + 13] == SYN:
                received[source, target] = received[target, source] = 0
            free_at[link] = max(free_at[link], now) + (link[2] and len(packet) / link[2] / 125e3)
            heapq.heappush(in_flight, (
                free_at[link] + link[3] / 2e3, next(order), (target, source), received[source, target] + 1,
                packet[:IP_AT + 12] + link + near + packet[TCP_AT:]))
        # A packet that still waits to be read is no response to those that are delivered now.
        while not ready and in_flight and in_flight[0][0] <= now:
            _, _, receiver, depth, packet = heapq.heappop(in_flight)
            depths[receiver[0]] = received[receiver] = max(received[receiver], depth)
            os.write(device, packet)


class Links:
    def __init__(self):
        if not os.access("/dev/net/tun", os.W_OK) or ctypes.CDLL(None).unshare(CLONE_NEWNET) != 0:
            raise NoLinks("distant peers need root and /dev/net/tun")
        try:
            device = os.open("/dev/net/tun", os.O_RDWR)
            fcntl.ioctl(device, TUNSETIFF, struct.pack("16sH22x", b"far", IFF_TUN | IFF_NO_PI | IFF_VNET_HDR))
        except PermissionError as error:
            raise NoLinks("distant peers need CAP_NET_ADMIN") from error
        fcntl.ioctl(device, TUNSETOFFLOAD, TUN_F_CSUM | TUN_F_TSO4)
        for name, value in SETTINGS.items():
            pathlib.Path("/proc/sys/net/ipv4", name).write_text(value)
        # Reno, because the others leave their slow start at random on a busy machine.
        subprocess.run(["ip", "-batch", "-"], check=True, text=True, input="""
            link set lo up
            address delete 127.0.0.1/8 dev lo
            address add 127.0.0.1/16 dev lo
            link set far txqueuelen 20000 up
            route add 127.0.0.0/8 dev far src 127.0.0.1 congctl reno\n""")
        self.depths = memoryview(mmap.mmap(-1, 4 << 16)).cast("I")
        self.is_cut = mmap.mmap(-1, 256)
        ended, self.alive = os.pipe()  # the relay ends with this process
        if os.fork() == 0:
            os.close(self.alive)
            with contextlib.suppress(PermissionError):
                os.nice(-20)  # a relay that waits for a CPU makes TCP's timers expire
            relay(device, ended, self.depths, self.is_cut)
            os._exit(0)
        os.close(ended)
        os.close(device)

    def cut(self, host):
        """From now on, the links with the number of `host` lose every packet."""
        self.is_cut[int(host.split(".")[1])] = 1

    def round_trips(self, port):
        """Those of the connection on which `port` last received a packet, without the handshake."""
        return self.depths[port] // 2 - 1
