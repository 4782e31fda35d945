"""Checks sessions on pseudo-terminals over three pauses: who belongs to them, their settings, and their unread data."""

import fcntl
import os
import pty
import select
import signal
import struct
import termios
import tty
from collections.abc import Callable

import harness

# A pipe to which each process of a session writes its PID when it is ready.
ready, announce = os.pipe()


def idle() -> None:
    os.write(announce, struct.pack("i", os.getpid()))
    while True:
        signal.pause()


def spawn(prepare: Callable[[], object] = lambda: None) -> int:
    if pid := os.fork():
        return pid
    prepare()
    idle()
    return 0


def orphan() -> None:
    if os.fork():
        os._exit(0)


def stop_by_reading() -> None:
    os.setpgid(0, 0)
    os.write(announce, struct.pack("i", os.getpid()))
    os.read(0, 1)  # SIGTTIN


def foreground() -> None:
    os.setpgid(0, 0)
    os.open("/dev/tty", os.O_RDWR)  # as less and ssh do
    signal.signal(signal.SIGTTOU, signal.SIG_IGN)
    os.tcsetpgrp(0, os.getpid())
    signal.signal(signal.SIGWINCH, lambda *_: harness.fail("the foreground job got SIGWINCH"))


JOBS = 7


def shell(rows: int) -> int:
    """Start a session with JOBS processes, and return its master."""
    master, slave = pty.openpty()
    fcntl.ioctl(master, termios.TIOCSWINSZ, struct.pack("4H", rows, 99, 0, 0))
    if os.fork():
        os.close(slave)
        return master
    os.close(master)
    os.setsid()
    spawn()  # before the session has a terminal
    fcntl.ioctl(slave, termios.TIOCSCTTY)
    os.dup2(slave, 0)
    spawn()
    os.waitpid(spawn(orphan), 0)
    spawn(lambda: fcntl.ioctl(0, termios.TIOCNOTTY))
    os.waitpid(spawn(stop_by_reading), os.WUNTRACED)
    spawn(foreground)
    idle()
    return 0


def standing(pid: int) -> list[str]:
    """Return whether a process is stopped, and its parent, group, session, terminal and that terminal's foreground group."""
    with open(f"/proc/{pid}/stat") as f:
        state, *ids = f.read().rpartition(")")[2].split()[:6]
    return [str(state == "T"), *ids]


def settings(master: int) -> tuple[object, ...]:
    return termios.tcgetattr(master), fcntl.ioctl(master, termios.TIOCGWINSZ, bytes(8)), os.get_blocking(master)


def reads(fd: int) -> list[bytes]:
    """Read until nothing is left. In canonical mode each read returns one line."""
    chunks = []
    while select.select([fd], [], [], 0)[0]:
        try:
            chunks.append(os.read(fd, 1 << 16))
        except OSError:
            return chunks + [b"EIO"]
    return chunks


def typed_ahead() -> Callable[[], object]:
    master, slave = pty.openpty()
    os.write(slave, b"prompt\n")
    os.write(master, b"one\rtwo\x04\x04thr")

    def rest() -> object:
        before = reads(slave)
        os.write(master, b"ee\r")
        return before, reads(slave), b"".join(reads(master))

    await_output(master, b"prompt\r\none\r\ntwothr")
    return rest


def await_output(master: int, output: bytes) -> None:
    """Wait until the terminal has echoed all input, without reading that."""
    for _ in range(10_000):
        if struct.unpack("i", fcntl.ioctl(master, termios.FIONREAD, bytes(4)))[0] == len(output):
            return
        select.select([], [], [], 0.005)
    raise TimeoutError("no echo")


def full() -> Callable[[], object]:
    master, slave = pty.openpty()
    tty.setraw(slave)
    data = bytes(range(256)) * 32
    os.write(master, data)
    os.write(slave, data)
    return lambda: (b"".join(reads(master)) == data, b"".join(reads(slave)) == data)


def exited() -> Callable[[], object]:
    master, slave = pty.openpty()
    os.write(slave, b"last words\n")
    os.close(slave)
    return lambda: b"".join(reads(master))  # a master has no lines, so a read may end anywhere


def stopped() -> Callable[[], object]:
    master, slave = pty.openpty()
    fcntl.ioctl(master, termios.TIOCPKT, struct.pack("i", 1))
    os.write(slave, b"page")
    os.write(master, b"\x13")
    reads(slave)  # processes it

    def rest() -> object:
        was_stopped = not select.select([], [slave], [], 0)[1]
        os.write(master, b"\x11")
        return was_stopped, bool(select.select([], [slave], [], 60)[1]), reads(master)[-1]

    return rest


def main() -> None:
    masters = [shell(24), shell(50)]
    os.set_blocking(masters[1], False)
    pids = [struct.unpack("i", os.read(ready, 4))[0] for _ in range(JOBS * len(masters))]
    gaps = [pty.openpty() for _ in range(40)]  # the terminals after them get high numbers
    # Each is made twice. The second is read at once, and tells what to expect of the first.
    queues = {make.__name__: (make(), make()()) for make in (typed_ahead, full, exited, stopped)}
    for fd in sum(gaps, ()):
        os.close(fd)
    before = [standing(pid) for pid in pids], [settings(master) for master in masters]

    for _ in range(3):
        harness.pause()
        for pid, want in zip(pids, before[0]):
            harness.equal(f"process {pid}", standing(pid), want)
        harness.equal("the settings", [settings(master) for master in masters], before[1])
    for name, (rest, want) in queues.items():
        harness.equal(f"the unread data of {name}", rest(), want)


harness.run(main)
