"""Checks over three pauses that a signal which waits meanwhile still interrupts a sleeping call.

Each sleeper is stopped in its call, so that the signal stays pending. If the call were simply repeated, the sleeper would miss it.
"""

import ctypes
import errno
import os
import select
import signal
from collections.abc import Callable

import harness

libc = ctypes.CDLL(None, use_errno=True)
silent, _ = os.pipe()


def sem_wait() -> int:
    semaphore = ctypes.create_string_buffer(64)
    libc.sem_init(semaphore, 0, 0)
    return libc.sem_wait(semaphore)


CALLS: dict[str, Callable[[], int]] = {
    "pause": libc.pause,
    "nanosleep": lambda: libc.nanosleep((ctypes.c_long * 2)(1_000_000, 0), None),
    "read": lambda: libc.read(silent, ctypes.create_string_buffer(1), 1),
    "sem_wait": sem_wait,
}


def sleeps(pid: int) -> bool:
    with open(f"/proc/{pid}/stat") as stat:
        return stat.read().rpartition(")")[2].split()[0] == "S"


def signalled_sleeper(call: Callable[[], int]) -> int:
    """Return a child that is stopped in the call, with a signal pending. It exits with 0 after EINTR."""
    pid = os.fork()
    if pid == 0:
        os._exit(0 if call() < 0 and ctypes.get_errno() == errno.EINTR else 1)
    while not sleeps(pid):
        select.select([], [], [], 0.05)
    os.kill(pid, signal.SIGSTOP)
    os.waitid(os.P_PID, pid, os.WSTOPPED)
    os.kill(pid, signal.SIGUSR1)
    return pid


def main() -> None:
    signal.signal(signal.SIGUSR1, lambda *_: None)
    for _ in range(3):
        sleepers = {name: signalled_sleeper(call) for name, call in CALLS.items()}
        harness.pause()
        for name, pid in sleepers.items():
            process = os.pidfd_open(pid)
            os.kill(pid, signal.SIGCONT)
            if not select.select([process], [], [], 120)[0]:
                os.kill(pid, signal.SIGKILL)
            os.close(process)
            harness.equal(f"the exit status after {name}", os.waitpid(pid, 0)[1], 0)


harness.run(main)
