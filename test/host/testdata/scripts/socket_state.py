"""Checks the options, multicast memberships and pending errors of sockets over three pauses."""

import errno
import select
import socket
import struct
from collections.abc import Iterator
from socket import AF_INET, AF_INET6, SOCK_DGRAM, SOCK_RAW, SOCK_STREAM, SOL_SOCKET

import harness

IP, IPV6, TCP, UDP, NETLINK = 0, 41, 6, 17, 270
LOOPBACK = {AF_INET: "127.0.0.1", AF_INET6: "::1"}
MCAST_JOIN_GROUP, MCAST_BLOCK_SOURCE, MCAST_JOIN_SOURCE_GROUP = 42, 43, 46

# Everything else that getsockopt accepts is compared.
IGNORED = {
    SOL_SOCKET: {4, 17, 55, 56, 57, 59, 71, 77},  # SO_ERROR, the peer's credentials and pidfd, statistics, cookies
    IP: {9},  # IP_PKTOPTIONS, of the last packet
    IPV6: {6},  # likewise
    TCP: {11, 24, 26, 33, 35},  # TCP_INFO, the clock, TCP_CC_INFO, the namespace's Fast Open key, TCP_ZEROCOPY_RECEIVE
}
# The kernel maintains these on a connection: SO_INCOMING_CPU, the segment size, and the interface and hop limit of the SYN.
IGNORED_IF_CONNECTED = {(SOL_SOCKET, 49), (TCP, 2), (IP, 33), (IPV6, 17), (IPV6, 18)}
# Writing a number to these would change what the socket is, or what it receives: SO_BINDTOIFINDEX, IPV6_ADDRFORM, TCP_REPAIR.
NOT_SET = {(SOL_SOCKET, 25), (SOL_SOCKET, 62), (IP, 4), (IPV6, 1), (TCP, 19), (TCP, 31), (TCP, 34)}
peers = []


def options(s: socket.socket) -> Iterator[tuple[int, int, bytes]]:
    levels = [SOL_SOCKET]
    if s.family in LOOPBACK:
        levels += [IP] + [IPV6] * (s.family == AF_INET6) + {SOCK_STREAM: [TCP], SOCK_DGRAM: [UDP], SOCK_RAW: []}[s.type]
    if s.family == socket.AF_NETLINK:
        levels += [NETLINK]
    for level in levels:
        for name in range(100, 105) if level == UDP else range(64 if level == IP else 84 if level == SOL_SOCKET else 80):
            if name not in IGNORED.get(level, ()) and (level, name) not in ((IPV6, 64), (IPV6, 65), (IPV6, 68), (IPV6, 69)):  # netfilter's
                try:
                    yield level, name, s.getsockopt(level, name, 64)
                except OSError:
                    pass


def connection(family: int) -> tuple[socket.socket, socket.socket]:
    with socket.create_server((LOOPBACK[family], 0), family=family) as listener:
        peer = socket.create_connection(listener.getsockname()[:2])
        return listener.accept()[0], peer


def make(kind: str, family: int) -> socket.socket:
    if kind == "connection":
        s, peer = connection(family)
        peers.append(peer)
    elif kind == "listener":
        s = socket.create_server((LOOPBACK[family], 0), family=family)
    elif kind == "unix":
        s, peer = socket.socketpair()
        peers.append(peer)
    else:
        s = socket.socket(family, SOCK_RAW if kind == "raw" else SOCK_DGRAM, 253 if kind == "raw" else 0)
    return s


def changed_sockets() -> Iterator[tuple[str, socket.socket]]:
    """Yield, for each kind, a socket on which every option that takes a number has been given another."""
    kinds = [(kind, family) for kind in ("connection", "listener", "udp", "raw") for family in LOOPBACK]
    for kind, family in kinds + [("unix", socket.AF_UNIX), ("netlink", socket.AF_NETLINK)]:
        yield f"an unchanged {kind} socket of {family.name}", make(kind, family)
        for candidates in (1, 0, 2, 1000, 100_000), (100_000, 1000, 2, 0, 1):
            s = make(kind, family)
            for level, name, default in list(options(s)):
                for value in () if (level, name) in NOT_SET else candidates:
                    try:
                        s.setsockopt(level, name, value)
                        if s.getsockopt(level, name, 64) != default:
                            break
                    except OSError:
                        continue
            if s.type == SOCK_STREAM and family in LOOPBACK:
                s.setsockopt(TCP, socket.TCP_CONGESTION, b"reno")
            if kind == "udp":
                s.setsockopt(IP, socket.IP_OPTIONS, b"\x01\x01\x01\x00")
                s.setsockopt(UDP, 1, 1)  # UDP_CORK
            yield f"a {kind} socket of {family.name} with {candidates[0]}", s


def readings(name: str, s: socket.socket) -> dict[tuple[int, int], bytes]:
    ignored = IGNORED_IF_CONNECTED if "connection" in name else ()
    return {(level, option): value for level, option, value in options(s) if (level, option) not in ignored}


def address(text: str) -> bytes:
    if ":" in text:
        return (struct.pack("H6x", AF_INET6) + socket.inet_pton(AF_INET6, text)).ljust(128, b"\0")
    return (struct.pack("H2x", AF_INET) + socket.inet_aton(text)).ljust(128, b"\0")


class Member:
    """A socket that has joined a multicast group."""

    def __init__(self, device: str, group: str, only: str = "", blocked: str = "") -> None:
        self.device, self.group, self.level = device, group, IPV6 if ":" in group else IP
        self.socket = socket.socket(AF_INET6 if ":" in group else AF_INET, SOCK_DGRAM)
        self.socket.bind(("", 0))
        if only:
            self.socket.setsockopt(self.level, MCAST_JOIN_SOURCE_GROUP, self.request() + address(only))
        else:
            self.socket.setsockopt(self.level, MCAST_JOIN_GROUP, self.request())
        if blocked:
            self.socket.setsockopt(self.level, MCAST_BLOCK_SOURCE, self.request() + address(blocked))

    def request(self) -> bytes:
        return struct.pack("I4x", socket.if_nametoindex(self.device)) + address(self.group)


def memberships() -> list[str]:
    """Return the groups and source filters of the pod's network, without interface indices and timers."""
    lines = []
    for name, columns in ("igmp6", slice(1, 4)), ("mcfilter", slice(1, None)), ("mcfilter6", slice(1, None)), ("igmp", slice(0, 2)):
        with open(f"/proc/net/{name}") as f:
            lines += [" ".join(line.split()[columns]) for line in f if name != "igmp" or line.startswith("\t")]
    return sorted(lines)


def await_event(s: socket.socket, event: int) -> socket.socket:
    poller = select.poll()
    poller.register(s, event)
    for _ in range(10_000):
        if any(got & event for _, got in poller.poll(10)):
            return s
        select.select([], [], [], 0.005)
    raise TimeoutError(f"no event {event} on {s}")


def reset(family: int, unread: bytes = b"") -> socket.socket:
    s, peer = connection(family)
    peer.sendall(unread)
    peer.setsockopt(SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
    peer.close()
    return await_event(s, select.POLLERR)


def written_after_close(family: int) -> socket.socket:
    s, peer = connection(family)
    peer.close()
    await_event(s, select.POLLIN).send(b"x")
    return await_event(s, select.POLLERR)


def refused(family: int, kind: int, queue: bool = False) -> socket.socket:
    s = socket.socket(family, kind)
    s.setblocking(False)
    if queue:
        s.setsockopt(*((IP, 11) if family == AF_INET else (IPV6, 25)), 1)  # IP_RECVERR
    s.connect_ex((LOOPBACK[family], 9))
    if kind == SOCK_DGRAM:
        s.send(b"x")
    return await_event(s, select.POLLERR)


def abandoned(unread: bytes) -> socket.socket:
    s, peer = socket.socketpair()
    s.send(b"x")
    peer.sendall(unread)
    peer.close()
    return s


def outcome(s: socket.socket) -> tuple[bytes, str]:
    """Return a socket's unread data and its error."""
    error = errno.errorcode.get(s.getsockopt(SOL_SOCKET, socket.SO_ERROR), "none")
    try:
        return s.recv(100, socket.MSG_DONTWAIT), error
    except OSError:
        return b"", error


def failed_sockets() -> Iterator[tuple[str, socket.socket, tuple[bytes, str]]]:
    for family in LOOPBACK:
        yield "a reset connection", reset(family), (b"", "ECONNRESET")
        yield "a reset connection with data", reset(family, b"abc"), (b"abc", "ECONNRESET")
        yield "a write after the peer's close", written_after_close(family), (b"", "EPIPE")
        yield "a refused connect", refused(family, SOCK_STREAM), (b"", "ECONNREFUSED")
        yield "a refused datagram", refused(family, SOCK_DGRAM), (b"", "ECONNREFUSED")
        yield "a refused datagram with an error queue", refused(family, SOCK_DGRAM, queue=True), (b"", "ECONNREFUSED")
    yield "an abandoned unix socket", abandoned(b""), (b"", "ECONNRESET")
    yield "an abandoned unix socket with data", abandoned(b"abc"), (b"abc", "ECONNRESET")


def main() -> None:
    changed = [(name, s, readings(name, s)) for name, s in changed_sockets()]
    failed = list(failed_sockets())
    members = [
        Member("lo", "239.1.1.1"),
        Member("eth0", "232.1.1.2", only="192.0.2.1"),
        Member("eth0", "239.1.1.3", blocked="192.0.2.2"),
        Member("eth0", "ff12::1234"),
        Member("lo", "ff3e::8000:1", only="2001:db8::1"),
    ]
    joined = memberships()
    sender = socket.socket(AF_INET, SOCK_DGRAM)
    sender.setsockopt(IP, socket.IP_MULTICAST_IF, struct.pack("8xi", socket.if_nametoindex("lo")))  # getsockopt does not show an index

    for _ in range(3):
        harness.pause()
        for name, s, before in changed:
            after = readings(name, s)
            harness.equal(f"the changed options of {name}", {key: (before[key], after.get(key)) for key in before if before[key] != after.get(key)}, {})
        harness.equal("the multicast groups", memberships(), joined)
        sender.sendto(b"hello", ("239.1.1.1", members[0].socket.getsockname()[1]))
        harness.equal("a multicast datagram", await_event(members[0].socket, select.POLLIN).recv(9), b"hello")
    for name, s, want in failed:
        harness.equal(f"{name} of {s.family.name}", outcome(s), want)


harness.run(main)
