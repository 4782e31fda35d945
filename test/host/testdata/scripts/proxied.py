"""Checks the connections of a pod whose rules redirect them, over three moves and a checkpoint.

    proxied.py ""         the peer, without rules
    proxied.py ADDRESS    the pod, with the peer's address

Port 80 of the pod and ports 7000 and 7001 of the peer are reached through the proxy. Ports 81 to 83 are redirected to this script,
because no proxy can be made to keep a socket in the states that they test.
"""

import os
import select
import socket
import sys
import threading
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path

import harness
from harness import equal

MOVES, PROXY_USER, CLOSED_SIZE = 3, 1337, 100_000
Address = tuple[str, int]


def listen(port: int) -> socket.socket:
    return socket.create_server(("", port), backlog=64)


def connect(address: Address, buffer: int = 0) -> socket.socket:
    """Connect, once the listener has started."""
    for _ in range(300):
        s = socket.socket()
        if buffer:
            s.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, buffer)
        if s.connect_ex(address) == 0:
            return s
        s.close()
        time.sleep(0.1)
    raise TimeoutError(address)


def read_all(s: socket.socket) -> bytes:
    with s, s.makefile("rb") as f:
        return f.read()


def serve_echo(listener: socket.socket, seen: set[str]) -> None:
    def echo(s: socket.socket) -> None:
        with s:
            while data := s.recv(1 << 16):
                s.sendall(data)

    def accept() -> None:
        while True:
            s, client = listener.accept()
            seen.add(client[0])
            threading.Thread(target=echo, args=[s], daemon=True).start()

    threading.Thread(target=accept, daemon=True).start()


def exchange(s: socket.socket) -> None:
    sent = os.urandom(1000)
    s.sendall(sent)
    equal("the echo", s.recv(len(sent), socket.MSG_WAITALL), sent)


@contextmanager
def traffic(address: Address) -> Iterator[socket.socket]:
    """Keep one connection busy, and keep opening others."""
    stop, kept = threading.Event(), connect(address)

    def short() -> None:
        with socket.create_connection(address) as s:
            exchange(s)

    def repeat(step: Callable[[], None]) -> None:
        try:
            while not stop.wait(0.02):
                step()
            step()
        except OSError as error:
            harness.fail(f"{step.__name__} to {address}: {error!r}")

    threads = [threading.Thread(target=repeat, args=[step]) for step in (short, lambda: exchange(kept))]
    for t in threads:
        t.start()
    yield kept
    stop.set()
    for t in threads:
        t.join()


def is_proxied(s: socket.socket) -> bool:
    """Tell whether the proxy's port 15001 has the other end of s."""
    ends = (line.split()[1:3] for line in Path("/proc/net/tcp").read_text().splitlines()[1:])
    return any(own.endswith(":3A99") and int(other[-4:], 16) == s.getsockname()[1] for own, other in ends)


def await_proxy() -> None:
    """Wait until port 15001 listens. The proxy would pass a direct connection on to itself, until it has room for no others."""
    for _ in range(300):
        if ":3A99 00000000:0000 0A" in Path("/proc/net/tcp").read_text():
            return
        time.sleep(0.1)
    raise TimeoutError("the proxy does not listen")


def fill_and_close(s: socket.socket) -> int:
    """Write until every buffer on the way is full."""
    sent = 0
    with s:
        s.setblocking(False)
        while select.select([], [s], [], 0.5)[1]:
            sent += s.send(bytes(1 << 16))
    return sent


def pod(peer: str) -> None:
    clients: set[str] = set()
    serve_echo(listen(80), clients)
    closing, waiting, inner = listen(15081), listen(15082), listen(15083)
    await_proxy()
    control = connect((peer, 7001))
    with traffic((peer, 7000)) as kept:
        for _ in range(MOVES):
            control.sendall(b"%16d" % fill_and_close(connect((peer, 7001))))
            with closing.accept()[0] as s:
                s.setsockopt(socket.SOL_SOCKET, socket.SO_SNDBUF, CLOSED_SIZE)
                s.sendall(bytes(CLOSED_SIZE))
            early, half_closed = connect((peer, 83)), connect((peer, 7000))
            early.sendall(b"inside")
            half_closed.shutdown(socket.SHUT_WR)
            os.seteuid(PROXY_USER)
            exempt = socket.socket()
            os.seteuid(0)

            harness.pause()

            with waiting.accept()[0] as s:
                s.sendall(s.recv(7, socket.MSG_WAITALL))
            with inner.accept()[0] as s:
                s.sendall(s.recv(6, socket.MSG_WAITALL))
            equal("a redirected connection that waited", read_all(early), b"inside")
            equal("a half-closed connection", read_all(half_closed), b"")
            with exempt, connect((peer, 7000)) as new:
                exempt.connect((peer, 7000))
                exchange(exempt)
                exchange(new)
                equal("which connections pass the proxy", [is_proxied(s) for s in (kept, new, exempt)], [True, True, False])
    control.recv(1)
    equal("the pod's clients", clients, {"127.0.0.6"})

    harness.pause()

    with connect((peer, 7000)) as s:
        exchange(s)
        equal("the proxy is used after a checkpoint", is_proxied(s), True)


def peer() -> None:
    serve_echo(listen(7000), set())
    slow = listen(7001)
    slow.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 4096)
    control, (address, _) = slow.accept()
    with traffic((address, 80)):
        for _ in range(MOVES):
            filled, size = slow.accept()[0], int(control.recv(16, socket.MSG_WAITALL))
            closed, waiting = connect((address, 81), buffer=4096), connect((address, 82))
            waiting.sendall(b"outside")

            harness.pause()

            filled.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 1 << 20)
            filled.setsockopt(socket.IPPROTO_TCP, socket.TCP_WINDOW_CLAMP, 65535)  # some kernels keep the small window
            equal("bytes that the program had left to its proxy", len(read_all(filled)), size)
            equal("bytes of a closed, redirected connection", len(read_all(closed)), CLOSED_SIZE)
            equal("a connection that waited", read_all(waiting), b"outside")
    control.close()


harness.run(lambda: pod(sys.argv[1]) if sys.argv[1] else peer())
