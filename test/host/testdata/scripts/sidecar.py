"""Checks the sockets within a pod over several pauses.

    sidecar.py server|client PAUSES CASE...

Both containers run each case, a generator. At `yield` they wait for each other. At `yield PAUSE` the case waits for the pauses.
"""

import os
import select
import socket
import struct
import sys
import time
from random import Random
from socket import AF_INET, AF_INET6, AF_UNIX, SHUT_WR, SOCK_DGRAM, SOCK_SEQPACKET, SOCK_STREAM, SOL_SOCKET

import harness
from harness import equal

SERVER = sys.argv[1] == "server"
ME, PEER = (1000, 2000) if SERVER else (2000, 1000)  # the user; its group is one more, its other group two more
PAUSE = "pause"
PLENTY = 1 << 20  # bytes; more than the buffers of a TCP connection take here
SO_TIMESTAMP, SO_PEERGROUPS = 29, 59


def content(seed: int, size: int) -> bytes:
    return Random(seed).randbytes(size)


def listen(address, family=AF_UNIX, kind=SOCK_STREAM, backlog=16) -> socket.socket:
    s = socket.socket(family, kind)
    s.bind(address)
    s.listen(backlog)
    return s


def connect(address, family=AF_UNIX, kind=SOCK_STREAM, own=None) -> socket.socket:
    s = socket.socket(family, kind)
    if own:
        s.bind(own)
    s.connect(address)
    return s


def read(s: socket.socket, size: int = 1 << 30) -> bytes:
    """Read size bytes, or up to the end."""
    data = bytearray()
    while len(data) < size and (more := s.recv(min(size - len(data), 1 << 20))):
        data += more
    return bytes(data)


def fill(s: socket.socket, data: bytes) -> int:
    """Write as much as the buffers take."""
    sent = 0
    while sent < len(data) and select.select([], [s], [], 0.05)[1]:
        sent += s.send(data[sent:sent + 65536])
    return sent


def peer_credentials(s: socket.socket) -> tuple:
    return struct.unpack("3i", s.getsockopt(SOL_SOCKET, socket.SO_PEERCRED, 12)) + (s.getsockopt(SOL_SOCKET, SO_PEERGROUPS, 64),)


def credentials(pid: int, user: int) -> tuple:
    return pid, user, user + 1, struct.pack("i", user + 2)


def describe(s: socket.socket) -> tuple:
    options = [s.getsockopt(SOL_SOCKET, o) for o in (socket.SO_SNDBUF, socket.SO_RCVBUF, socket.SO_ERROR)]
    peer = peer_credentials(s) if s.family == AF_UNIX else None
    return s.getsockname(), s.getpeername(), peer, os.get_blocking(s.fileno()), options


def connection(address, kind=SOCK_STREAM, own=None):
    """An open connection with unread data in both directions, and new ones afterwards."""
    listener = listen(address, kind=kind) if SERVER else None
    yield
    s = listener.accept()[0] if SERVER else connect(address, kind=kind, own=own)
    s.setsockopt(SOL_SOCKET, socket.SO_SNDBUF, 70_000)
    s.setblocking(True)  # with a timeout, Python would wait until the buffer is mostly empty
    for size in (1, 100_000, 5):
        s.sendall(content(ME + size, size))
    s.setblocking(SERVER)
    poller = select.epoll()
    poller.register(s, select.EPOLLIN | select.EPOLLET)
    before = describe(s)
    yield PAUSE
    equal(f"{address!r}", describe(s), before)
    equal(f"{address!r}: epoll", poller.poll(0), [(s.fileno(), select.EPOLLIN)])
    s.settimeout(20)
    for size in (1, 100_000, 5):
        got = read(s, size) if kind == SOCK_STREAM else s.recv(1 << 20)
        equal(f"{address!r}: {size} unread bytes", got == content(PEER + size, size), True)
    yield
    s.sendall(b"after")
    equal(f"{address!r}: epoll after a write", poller.poll(20), [(s.fileno(), select.EPOLLIN)])
    yield
    equal(f"{address!r}: new data", s.recv(100), b"after")
    s.close() if SERVER else equal(f"{address!r}: the end", s.recv(100), b"")
    new = listener.accept()[0] if SERVER else connect(address, kind=kind)
    equal(f"{address!r}: a new connection", peer_credentials(new), credentials(0, PEER))


def half_closed():
    listener = listen("/disk/half") if SERVER else None
    yield
    s = listener.accept()[0] if SERVER else connect("/disk/half")
    if not SERVER:
        s.sendall(b"request")
        s.shutdown(SHUT_WR)
    yield PAUSE
    if SERVER:
        equal("the half-closed request", read(s), b"request")
        s.sendall(b"response")
        s.close()
    else:
        equal("the half-closed response", read(s), b"response")


def waiting(address, family=AF_UNIX, backlog=16):
    """Connections that are not accepted yet: idle, with data, half closed and closed."""
    listener = listen(address, family, backlog=backlog) if SERVER else None
    yield
    sizes = [0, 100_000, 10, 20]
    if not SERVER:
        clients = [connect(address, family) for _ in sizes]
        for s, size in zip(clients, sizes):
            s.sendall(content(size, size))
        clients[2].shutdown(SHUT_WR)
        clients.pop().close()
        before = [describe(s)[:4] for s in clients]
    yield PAUSE
    if SERVER:
        for size in sizes:
            s = listener.accept()[0]
            equal(f"{address!r}: {size} bytes before the accept", read(s) == content(size, size), True)
            if family == AF_UNIX:
                equal(f"{address!r}: a waiting client", peer_credentials(s)[:3], credentials(0, PEER)[:3])
            if size != sizes[-1]:
                s.sendall(b"%d" % size)
            s.close()
    else:
        equal(f"{address!r}: the waiting clients", [describe(s)[:4] for s in clients], before)
        for s, size in zip(clients, sizes):
            if size != 10:
                s.shutdown(SHUT_WR)
            equal(f"{address!r}: the answer to a waiting client", read(s), b"%d" % size)


def syslog():
    """A datagram socket that wants credentials and timestamps, with connected, named and local senders."""
    if SERVER:
        log = socket.socket(AF_UNIX, SOCK_DGRAM)
        log.bind("/memory/log")
        log.setsockopt(SOL_SOCKET, socket.SO_PASSCRED, 1)
        log.setsockopt(SOL_SOCKET, SO_TIMESTAMP, 1)
    yield
    senders = [connect("/memory/log", kind=SOCK_DGRAM, own=own) for own in (None, f"/disk/sender-{ME}", f"\0sender-{ME}")]
    for turn in (True, False):
        if turn == SERVER:
            for s, data in zip(senders, (b"one", b"two", b"three")):
                s.send(data)
        yield
    if SERVER:
        log.sendto(b"reply", f"/disk/sender-{PEER}")
    yield PAUSE
    if SERVER:
        for user, pid in ((ME, os.getpid()), (PEER, 0)):
            for want in ((b"one", None), (b"two", f"/disk/sender-{user}"), (b"three", b"\0sender-%d" % user)):
                data, control, _, sender = log.recvmsg(100, 200)
                equal("an unread datagram", (data, sender), want)
                equal("its credentials", control[-1][2], struct.pack("3i", pid, user, user + 1))
    else:
        equal("an unread reply", senders[1].recvfrom(100), (b"reply", "/memory/log"))
    yield
    equal("a new datagram", log.recv(100) if SERVER else senders[0].send(b"new"), b"new" if SERVER else 3)


def passed_pair():
    """A socket pair of which one end was passed to the other container."""
    listener = listen("\0passing") if SERVER else None
    yield
    with listener.accept()[0] if SERVER else connect("\0passing") as via:
        if SERVER:
            s, other = socket.socketpair(AF_UNIX, SOCK_DGRAM)
            socket.send_fds(via, [b"."], [other.fileno()])
            other.close()
        else:
            s = socket.socket(fileno=socket.recv_fds(via, 1, 1)[1][0])
    s.send(b"%d" % ME)
    yield PAUSE
    s.send(b"after")
    equal("the datagrams of a pair", [s.recv(100), s.recv(100)], [b"%d" % PEER, b"after"])


def one_container():
    """What CRIU restores alone keeps its addresses and credentials too."""
    names = [f"/disk/own-{ME}", f"\0own-{ME}"]
    listeners = [listen(name) for name in names]
    ends = [connect(name) for name in names] + [listener.accept()[0] for listener in listeners] + list(socket.socketpair())
    ends[-1].setsockopt(SOL_SOCKET, socket.SO_PASSCRED, 1)
    ends[-2].sendall(b"signed")
    early = connect(names[0])
    early.sendall(b"early")
    before = [describe(s) for s in ends]
    yield PAUSE
    equal("the connections within a container", [describe(s) for s in ends], before)
    equal("the credentials of unread data", ends[-1].recvmsg(100, 200)[1][0][2], struct.pack("3i", os.getpid(), ME, ME + 1))
    late = listeners[0].accept()[0]
    equal("a waiting connection within a container", (late.recv(100), peer_credentials(late)), (b"early", credentials(os.getpid(), ME)))
    equal("a listener's credentials", peer_credentials(connect(names[1])), credentials(os.getpid(), ME))


def forked_client():
    """A server still sees the PID of a client in its own container."""
    listener = listen(f"\0parent-{ME}")
    if (child := os.fork()) == 0:
        os.closerange(3, 1000)
        with connect(f"\0parent-{ME}") as s:
            select.select([s], [], [])
            os._exit(0)
    s = listener.accept()[0]
    yield PAUSE
    equal("a forked client", peer_credentials(s), credentials(child, ME))


def tcp(host: str, port: int, end: str = ""):
    """A loopback connection whose buffers are full in both directions. Either container may then shut it down or close it."""
    family = AF_INET6 if ":" in host else AF_INET
    listener = listen((host, port), family) if SERVER else None
    yield
    s = listener.accept()[0] if SERVER else connect((host, port), family)
    action, _, who = end.partition(" by ")
    ends, peer_ends = who == sys.argv[1], who not in ("", sys.argv[1])
    s.setsockopt(SOL_SOCKET, socket.SO_SNDBUF, 100_000)
    sent = 0 if peer_ends and action == "close" else fill(s, content(ME, PLENTY))
    equal(f"{host}, {end}: the buffers are full", sent < PLENTY, True)
    with open(f"/memory/sent-{port}-{ME}", "w") as f:
        f.write(str(sent))
    if ends:
        s.close() if action == "close" else s.shutdown(SHUT_WR)
    yield PAUSE
    if ends and action == "close":
        return
    with open(f"/memory/sent-{port}-{PEER}") as f:
        size = int(f.read())
    equal(f"{host}, {end}: {size} bytes", read(s, size) == content(PEER, PLENTY)[:size], True)
    if not ends and action != "close":
        s.shutdown(SHUT_WR)
    equal(f"{host}, {end}: the end", s.recv(1), b"")


def own_address() -> str:
    with connect(("169.254.1.1", 9), AF_INET, SOCK_DGRAM) as s:  # sends nothing
        return s.getsockname()[0]


def deferred():
    """With TCP_DEFER_ACCEPT, only the client's end is complete until it sends."""
    if SERVER:
        listener = listen(("127.0.0.1", 7020), AF_INET)
        listener.setsockopt(socket.IPPROTO_TCP, socket.TCP_DEFER_ACCEPT, 600)
    yield
    s = None if SERVER else connect(("127.0.0.1", 7020), AF_INET)
    yield PAUSE
    equal("a deferred connection", listener.accept()[0].recv(100) if SERVER else s.send(b"late"), b"late" if SERVER else 4)


CASES = {
    "unix": lambda: [
        connection("/disk/stream"), connection("/memory/stream", own="/memory/client"), connection("\0stream", own="\0client"),
        connection("relative"), connection("/disk/packets", SOCK_SEQPACKET), half_closed(), syslog(), passed_pair(), one_container(),
        forked_client(),
    ],
    "tcp": lambda: [
        tcp("127.0.0.1", 7000), tcp("::1", 7001), tcp(own_address(), 7002), tcp("127.0.0.1", 7003, "shutdown by client"),
        tcp("::1", 7004, "shutdown by server"),
    ],
    "closed": lambda: [tcp("127.0.0.1", 7005, "close by client"), tcp("127.0.0.1", 7006, "close by server")],
    "waiting": lambda: [
        waiting("/disk/waiting"), waiting("\0waiting"), waiting(("127.0.0.1", 7010), AF_INET), waiting(("::1", 7011), AF_INET6), deferred(),
    ],
}

_meetings = 0


def meet() -> None:
    """Wait for the other container."""
    global _meetings
    _meetings += 1
    open(f"/memory/meeting-{_meetings}-{ME}", "w").close()
    end = time.monotonic() + 30
    while not os.path.exists(f"/memory/meeting-{_meetings}-{PEER}"):
        if time.monotonic() > end:
            raise TimeoutError("the other container has stopped")
        select.select([], [], [], 0.002)


def main() -> None:
    os.umask(0)
    os.chdir("/disk")
    os.setgroups([ME + 2])
    os.setgid(ME + 1)
    os.setuid(ME)
    socket.setdefaulttimeout(20)
    cases = [case for name in sys.argv[3:] for case in CASES[name]()]
    for case in cases:
        while next(case) != PAUSE:
            meet()
    for _ in range(int(sys.argv[2])):
        harness.pause()
    for case in cases:
        for _ in case:
            meet()
        meet()


harness.run(main)
