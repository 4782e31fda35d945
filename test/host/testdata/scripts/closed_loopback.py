"""Checks that data reaches a receiver in the same pod, although its sender has closed the connection before the move."""

import os
import socket

import harness


def closed_connection(family: int, host: str, size: int) -> tuple[socket.socket, bytes]:
    """Return the receiver and the data. A size of 0 means as much as the buffers hold."""
    with socket.create_server((host, 0), family=family) as listener:
        receiver = socket.create_connection(listener.getsockname()[:2], timeout=60)
        sender, _ = listener.accept()
    data = os.urandom(size or 16 << 20)
    with sender:
        sender.setblocking(False)
        return receiver, data[: sender.send(data)]


def main() -> None:
    hosts = [(socket.AF_INET, "127.0.0.1"), (socket.AF_INET6, "::1")]
    connections = {f"{host}, size {size}": closed_connection(family, host, size) for family, host in hosts for size in (100, 0)}
    harness.pause()
    harness.pause()
    for name, (receiver, data) in connections.items():
        got = b"".join(iter(lambda: receiver.recv(1 << 20), b""))
        harness.equal(f"{name}: the length", len(got), len(data))
        harness.equal(f"{name}: the data is right", got == data, True)


harness.run(main)
