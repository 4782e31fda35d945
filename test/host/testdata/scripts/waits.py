"""Keeps threads in every kind of sleeping call over five pauses. No signal has a handler, so none expects EINTR.

The long waits print their deadlines, which the test compares with the kernel's timers. ctypes is used because Python itself
retries after EINTR.
"""

import ctypes
import errno
import itertools
import os
import platform
import select
import signal
import socket
import struct
import threading
import time
from collections.abc import Callable

import harness

libc = ctypes.CDLL(None, use_errno=True)
NANOSLEEP, FUTEX, CLOCK_NANOSLEEP = (101, 98, 115) if platform.machine() == "aarch64" else (35, 202, 230)
FUTEX_WAIT, FUTEX_WAIT_BITSET = 0, 9
Wait = Callable[[float], int]


def timespec(seconds: float) -> ctypes.Array:
    return (ctypes.c_long * 2)(int(seconds), int(seconds % 1 * 1e9))


def futex(operation: int, seconds: float) -> int:
    return libc.syscall(FUTEX, ctypes.byref(ctypes.c_int()), operation, 0, timespec(seconds), None, -1)


def poll(milliseconds: int) -> int:
    return libc.poll((ctypes.c_int * 2)(silent, select.POLLIN), 1, milliseconds)


def epoll_wait(milliseconds: int) -> int:
    return libc.epoll_wait(libc.epoll_create1(0), ctypes.create_string_buffer(16), 1, milliseconds)


def recv(seconds: float) -> int:
    with socket.socket(type=socket.SOCK_DGRAM) as s:
        s.setsockopt(socket.SOL_SOCKET, socket.SO_RCVTIMEO, struct.pack("ll", int(seconds), 0))
        return libc.recv(s.fileno(), ctypes.create_string_buffer(1), 1, 0)


def sigwaitinfo(_: float) -> int:
    return libc.sigwaitinfo(ctypes.create_string_buffer(128), None)


silent, _ = os.pipe()
TIMED: dict[str, Wait] = {
    "nanosleep": lambda s: libc.syscall(NANOSLEEP, timespec(s), None),
    "nanosleep with rem": lambda s: libc.syscall(NANOSLEEP, both := timespec(s), both),
    "clock_nanosleep": lambda s: libc.syscall(CLOCK_NANOSLEEP, time.CLOCK_REALTIME, 0, timespec(s), None),
    "clock_nanosleep on the boot clock": lambda s: libc.syscall(CLOCK_NANOSLEEP, time.CLOCK_BOOTTIME, 0, timespec(s), None),
    "poll": lambda s: poll(int(s * 1000)),
    "futex": lambda s: futex(FUTEX_WAIT, s),
    "absolute futex": lambda s: futex(FUTEX_WAIT_BITSET, time.monotonic() + s),
}
OTHERS: dict[str, Wait] = {
    "endless poll": lambda _: poll(-1),
    "endless epoll_wait": lambda _: epoll_wait(-1),
    "sigwaitinfo": sigwaitinfo,
    "semop": lambda _: libc.semop(libc.semget(0, 1, 0o600), struct.pack("Hhh", 0, -1, 0), 1),
    "recv with SO_RCVTIMEO": recv,
    "pause": lambda _: libc.pause(),
}


def result(value: int) -> str:
    return errno.errorcode[ctypes.get_errno()] if value < 0 else str(value)


def wait_long(name: str, wait: Wait, seconds: float, started: int) -> None:
    if name in TIMED:
        os.write(1, f"DEADLINE {time.monotonic_ns() + seconds * 10**9} {name}\n".encode())
    os.write(started, struct.pack("ii", os.getpid(), threading.get_native_id()))
    harness.fail(f"{name} ended with {result(wait(seconds))}")


def wait_briefly(name: str, wait: Wait) -> None:
    """Have deadlines that expire at every stage of a move."""
    while True:
        start = time.monotonic()
        got = result(wait(0.125))
        took = time.monotonic() - start
        if got not in ("0", "ETIMEDOUT") or took < 0.124:
            harness.fail(f"a short {name} ended with {got} after {took} s")


def state(pid: int, tid: int) -> tuple[list[str], bytes, str]:
    """Return the arguments, the stack and the signal mask of a thread, once it sleeps in a long call."""
    task = f"/proc/{pid}/task/{tid}"
    previous = None
    for _ in range(10_000):
        with open(f"{task}/syscall") as call, open(f"{task}/status") as status, open(f"{task}/mem", "rb", 0) as memory:
            registers = call.read().split()[1:]
            if len(registers) == 8 and registers == previous:
                stack = os.pread(memory.fileno(), 32, int(registers[6], 16) - 16)
                return registers, stack, next(line for line in status if line.startswith("SigBlk"))
        previous = registers
        select.select([], [], [], 0.002)
    raise TimeoutError(f"thread {tid} does not sleep")


def main() -> None:
    signal.signal(signal.SIGINT, signal.SIG_DFL)
    seconds = itertools.count(1_000_000, 1000)
    threads, started = os.pipe()
    sleepers = []
    # CRIU and the pager treat the main thread of a process differently, so each wait has a process with two threads.
    for name, wait in (TIMED | OTHERS).items():
        first, second = next(seconds), next(seconds)
        if os.fork() == 0:
            threading.Thread(target=wait_long, args=(name, wait, first, started)).start()
            wait_long(name, wait, second, started)
            os._exit(1)
        sleepers += [(name, *struct.unpack("ii", os.read(threads, 8))) for _ in range(2)]
    for name, wait in TIMED.items():
        threading.Thread(target=wait_briefly, args=(name, wait), daemon=True).start()

    harness.pause()  # meanwhile the test awaits the timers
    before = [state(pid, tid) for _, pid, tid in sleepers]
    for _ in range(4):
        harness.pause()
        for (name, pid, tid), want in zip(sleepers, before):
            harness.equal(f"the state of {name}", state(pid, tid), want)


harness.run(main)
