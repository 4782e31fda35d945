"""Checks that names lead to the same objects after three pauses: unix sockets, named pipes and files in /proc.

With the argument "second" it only reads a named pipe that it shares with the first container.
"""

import os
import select
import socket
import sys
import threading
import time
from collections.abc import Callable, Iterator

import harness

PAUSES = 3
SHARED = "/disk/shared"
Check = Iterator[None]  # prepares, yields for the pauses, and then checks


def unix_sockets(directory: str) -> Check:
    os.makedirs(f"{directory}/old")
    os.chdir(directory)
    held: list[tuple[socket.socket, str, list[str]]] = []

    def listen(name: str, *steps: tuple[Callable[..., None], *tuple[str, ...]], paths: list[str]) -> None:
        s = socket.socket(socket.AF_UNIX)
        s.bind(name)
        s.listen()
        s.settimeout(10)
        os.chmod(name, 0o640)
        for do, *arguments in steps:
            do(*arguments)
        held.append((s, name, paths))

    new = f"{directory}/new"
    listen(new, (os.rename, new, "renamed"), paths=["renamed"])
    listen(new, (os.link, new, "linked"), (os.unlink, new), paths=["linked"])
    listen(new, (os.link, new, "twice"), paths=["new", "twice"])
    listen("relative.new", (os.rename, "relative.new", "relative"), paths=["relative"])
    listen(f"{directory}/old/inside", (os.rename, "old", "moved"), paths=["moved/inside"])
    receiver, sender, waiting = socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM), socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM), socket.socket(socket.AF_UNIX)
    receiver.bind(f"{directory}/log.new")
    os.rename("log.new", "log")
    sender.connect("log")
    waiting.connect("renamed")
    waiting.send(b"early")
    files = sorted([*os.listdir(directory), "idle", "used"])  # see named_pipes
    yield
    harness.equal(f"the files in {directory}", sorted(os.listdir(directory)), files)
    harness.equal("a client that had waited", held[0][0].accept()[0].recv(9), b"early")
    sender.send(b"line")
    harness.equal("a connected datagram socket", receiver.recv(9, socket.MSG_DONTWAIT), b"line")
    for s, name, paths in held:
        harness.equal("a socket's address", s.getsockname(), name)
        for path in (f"{directory}/{p}" for p in paths):
            harness.equal(f"the mode and links of {path}", (os.stat(path).st_mode & 0o777, os.stat(path).st_nlink), (0o640, len(paths)))
            with socket.socket(socket.AF_UNIX) as client:
                harness.equal(f"connecting to {path}", client.connect_ex(path), 0)
                s.accept()[0].close()


def events(fd: int) -> int:
    p = select.poll()
    p.register(fd, select.POLLIN)
    return sum(e for _, e in p.poll(0))


def reader(path: str) -> int:
    return os.open(path, os.O_RDONLY | os.O_NONBLOCK)


def write_and_close(path: str, data: bytes) -> None:
    with open(path, "wb") as writer:
        writer.write(data)


def named_pipes(directory: str) -> Check:
    idle, used = f"{directory}/idle", f"{directory}/used"
    os.mkfifo(idle)
    os.mkfifo(used)
    fds = [reader(idle), reader(idle), reader(used), reader(used)]
    write_and_close(used, b"command")
    os.close(fds.pop(2))
    fds += [reader(used), reader(used)]  # these have seen no writer
    os.set_blocking(fds[1], True)
    before = [(events(fd), os.get_blocking(fd)) for fd in fds]
    yield
    harness.equal(f"the events and flags of the pipes in {directory}", [(events(fd), os.get_blocking(fd)) for fd in fds], before)
    harness.equal("a pipe's data", os.read(fds[-1], 99), b"command")
    write_and_close(idle, b"")
    harness.equal("a pipe after its first writer", events(fds[0]), select.POLLHUP)


def shared_pipe() -> Check:
    os.mkfifo(SHARED)
    fd = reader(SHARED)
    write_and_close(SHARED, b"once")
    yield
    harness.equal("a pipe that two containers read", os.read(fd, 99), b"once")


def proc_files() -> Check:
    end = threading.Event()
    living, gone = threading.Thread(target=time.sleep, args=(3600,), daemon=True), threading.Thread(target=end.wait)
    living.start()
    gone.start()
    stat, ended = (os.open(f"/proc/self/task/{t.native_id}/stat", os.O_RDONLY) for t in (living, gone))
    task = os.open(f"/proc/self/task/{living.native_id}", os.O_RDONLY | os.O_DIRECTORY)
    end.set()
    gone.join()
    os.dup2(os.eventfd(0xABC), 900)
    info = os.open("/proc/self/fdinfo/900", os.O_RDONLY)
    os.lseek(stat, 1, os.SEEK_SET)
    yield
    harness.equal("the position in a thread's file", os.lseek(stat, 0, os.SEEK_CUR), 1)
    harness.equal("whether it is inherited", os.get_inheritable(stat), False)
    for what, fd in ("file", stat), ("directory", os.open("stat", os.O_RDONLY, dir_fd=task)):
        harness.equal(f"the thread of a {what} in /proc", int(os.pread(fd, 20, 0).split()[0]), living.native_id)
    harness.equal("the descriptor of a file in fdinfo", b"abc" in os.pread(info, 999, 0), True)
    harness.equal("the file of a thread that has exited", os.pread(ended, 20, 0), b"")


def main() -> None:
    if sys.argv[1:] == ["second"]:
        while not os.path.exists(SHARED):
            time.sleep(0.05)
        reader(SHARED)
        checks = []
    else:
        checks = [check(d) for d in ("/tmp/names", "/disk/names", "/dev/shm/names") for check in (unix_sockets, named_pipes)]
        checks += [shared_pipe(), proc_files()]
    for check in checks:
        next(check)
    for _ in range(PAUSES):
        harness.pause()
    for check in checks:
        next(check, None)


harness.run(main)
