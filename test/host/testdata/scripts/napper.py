"""A server that does nothing unless it is asked. Each answer begins with a random ID of this run and the number of requests so far."""

import hashlib
import mmap
import os
import signal
import socket
import sqlite3
import sys
import threading
import time

RUN = os.urandom(4).hex()
BALLAST = os.urandom(16 << 20)
DIGEST = hashlib.sha256(BALLAST).digest()
SHARED = mmap.mmap(-1, 1 << 20)
SHARED[:] = BALLAST[: len(SHARED)]
count = 0
kept: dict[str, socket.socket | sqlite3.Connection] = {}


def spin(seconds: float) -> None:
    end = time.monotonic() + seconds
    while time.monotonic() < end:
        pass


def push(to: str, seconds: float) -> None:
    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as s:
        for _ in range(int(5 * seconds)):
            s.sendto(b"news", (to, 9))
            time.sleep(0.2)


def obey(words: list[str]) -> str:
    match words:
        case ["memory"]:
            with open("/dev/shm/run") as f:
                return str(hashlib.sha256(BALLAST).digest() == DIGEST and SHARED[:] == BALLAST[: len(SHARED)] and f.read() == RUN)
        case ["clocks"]:
            return f"{time.monotonic():.3f} {time.time():.3f}"
        case ["spin", seconds]:
            threading.Thread(target=spin, args=(float(seconds),)).start()
        case ["push", to, seconds]:
            threading.Thread(target=push, args=(to, float(seconds))).start()
        case ["call", host, port]:
            if host not in kept:
                kept[host] = socket.create_connection((host, int(port)))
            peer = kept[host]
            assert isinstance(peer, socket.socket)
            peer.sendall(b"PING\r\n")
            return peer.recv(100).decode().strip()
        case ["sqlite", path]:
            db = kept.setdefault(path, sqlite3.connect(path, isolation_level=None, check_same_thread=False))
            assert isinstance(db, sqlite3.Connection)
            db.executescript("CREATE TABLE IF NOT EXISTS t (n); INSERT INTO t VALUES (1)")
            return str(db.execute("SELECT count(*) FROM t").fetchone()[0])
    return "ok"


def answer(request: bytes) -> bytes:
    global count
    count += 1
    return f"{RUN} {count} {obey(request.decode().split())}\n".encode()


def talk(conn: socket.socket) -> None:
    with conn:
        for line in conn.makefile("rb"):
            conn.sendall(answer(line))


def scraped(conn: socket.socket) -> None:
    with conn:
        try:
            while conn.recv(1000):
                conn.sendall(b"up 1\n")
        except OSError:
            pass


def listen(port: int, serve) -> None:  # type: ignore[no-untyped-def]
    server = socket.create_server(("::", port), family=socket.AF_INET6, dualstack_ipv6=True)

    def accept() -> None:
        while True:
            threading.Thread(target=serve, args=(server.accept()[0],), daemon=True).start()

    threading.Thread(target=accept, daemon=True).start()


def leave(*_: object) -> None:
    print("goodbye after", count, flush=True)
    if os.path.isdir("/data"):
        with open("/data/saved", "w") as f:
            f.write(f"{RUN} {count}")
    sys.exit()


signal.signal(signal.SIGTERM, leave)
with open("/dev/shm/run", "w") as shared:
    shared.write(RUN)
datagrams = socket.socket(socket.AF_INET6, socket.SOCK_DGRAM)
datagrams.bind(("::", 7000))
listen(9100, scraped)
listen(7000, talk)
kept["localhost"] = socket.create_connection(("127.0.0.1", 9100))
print("listening", flush=True)
while True:
    request, sender = datagrams.recvfrom(1000)
    datagrams.sendto(answer(request), sender)
