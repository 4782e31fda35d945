"""Accepts no connection and reads no datagram until it has paused five times. Then it echoes all that waits."""

import socket
import threading

import harness


def echo(conn: socket.socket) -> None:
    with conn:
        while data := conn.recv(1 << 16):
            conn.sendall(data)


def main() -> None:
    listener = socket.create_server(("::", 7000), family=socket.AF_INET6, dualstack_ipv6=True)
    deferring = socket.create_server(("::", 7001), family=socket.AF_INET6, dualstack_ipv6=True)
    deferring.setsockopt(socket.IPPROTO_TCP, socket.TCP_DEFER_ACCEPT, 600)
    outside = socket.socket(socket.AF_INET6, socket.SOCK_DGRAM)
    outside.bind(("::", 7000))
    sent = [b"first", bytes(50_000), b"last"]
    own = []
    for address in "127.0.0.1", "127.0.0.53", "::1", socket.gethostbyname(socket.gethostname()):
        receiver, sender = (socket.socket(socket.AF_INET6 if ":" in address else socket.AF_INET, socket.SOCK_DGRAM) for _ in range(2))
        receiver.bind((address, 0))
        sender.connect(receiver.getsockname())
        for data in sent:
            sender.send(data)
        own.append((receiver, sender))
    connected, earlier = (socket.socket(socket.AF_INET6, socket.SOCK_DGRAM) for _ in range(2))
    connected.bind(("::", 7002))
    earlier.sendto(b"earlier", ("::ffff:127.0.0.1", 7002))
    connected.recv(1, socket.MSG_PEEK)
    connected.connect(("::ffff:127.0.0.1", 9))
    for _ in range(5):
        harness.pause()
    harness.equal("the datagram from before connect", connected.recv(100, socket.MSG_DONTWAIT), b"earlier")
    harness.equal("that socket's peer", connected.getpeername()[:2], ("::ffff:127.0.0.1", 9))
    for receiver, sender in own:
        sender.send(b"new")
        got = [receiver.recvfrom(1 << 16, socket.MSG_DONTWAIT) for _ in range(len(sent) + 1)]
        harness.equal(f"the datagrams at {receiver.getsockname()}", got, [(data, sender.getsockname()) for data in [*sent, b"new"]])

    def serve(port: socket.socket) -> None:
        while True:
            threading.Thread(target=echo, args=(port.accept()[0],), daemon=True).start()

    def answer() -> None:
        while True:
            data, sender = outside.recvfrom(1 << 16)
            outside.sendto(b"%d" % len(data), sender)

    for work in lambda: serve(listener), lambda: serve(deferring), answer:
        threading.Thread(target=work, daemon=True).start()


harness.run(main)
