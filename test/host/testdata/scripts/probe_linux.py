"""System calls that Python's library lacks, for probe.py."""

import ctypes
import errno
import os
import platform
import struct
from collections.abc import Callable

PAGE = os.sysconf("SC_PAGE_SIZE")

_libc = ctypes.CDLL(None, use_errno=True)

# The numbers on x86-64 and arm64 of calls that glibc does not wrap.
_NUMBERS = {
    "add_key": (248, 217), "capget": (125, 90), "capset": (126, 91), "get_mempolicy": (239, 236), "get_robust_list": (274, 100),
    "ioprio_get": (252, 31), "ioprio_set": (251, 30), "keyctl": (250, 219), "mbind": (237, 235), "membarrier": (324, 283),
    "mseal": (462, 462), "pkey_alloc": (330, 289), "pkey_free": (331, 290), "pkey_mprotect": (329, 288),
    "rt_sigaction": (13, 134), "sched_getattr": (315, 275), "sched_setattr": (314, 274), "set_mempolicy": (238, 237),
    "timer_create": (222, 107), "timer_gettime": (224, 108), "timer_settime": (223, 110), "exit": (60, 93), "perf_event_open": (298, 241),
}  # fmt: skip

IPC_CREAT, IPC_NOWAIT, IPC_SET, IPC_STAT = 0o1000, 0o4000, 1, 2
SEM_UNDO, GETVAL, SETVAL = 0x1000, 12, 16


def call(name: str, *args: object) -> int:
    """Call a function of the C library, or a system call. Integers are passed as longs."""
    if name in _NUMBERS:
        name, args = "syscall", (_NUMBERS[name][platform.machine() == "aarch64"], *args)
    function = getattr(_libc, name)
    function.restype = ctypes.c_long if name in ("syscall", "mmap", "shmat") else ctypes.c_int
    result = function(*(ctypes.c_long(a) if isinstance(a, int) else a for a in args))
    if result == -1:
        raise OSError(ctypes.get_errno(), f"{name}{args}: {os.strerror(ctypes.get_errno())}")
    return result


def fill(layout: str, into: Callable[[ctypes.Array], object]) -> tuple:
    """Let a call fill a buffer, and unpack it."""
    buffer = ctypes.create_string_buffer(max(struct.calcsize(layout), 256))
    into(buffer)
    return struct.unpack_from(layout, buffer)


def prctl(option: int, *args: object) -> int:
    return call("prctl", option, *args, *[0] * (4 - len(args)))


def semop(semaphores: int, number: int, change: int, flags: int = 0) -> None:
    call("semop", semaphores, struct.pack("Hhh", number, change, flags), 1)


def if_supported(function: Callable, *args: object) -> object:
    """Call a function that needs a recent kernel, a kernel option, or certain hardware."""
    try:
        return function(*args)
    except OSError as e:
        if e.errno not in (errno.EINVAL, errno.ENOSYS, errno.EOPNOTSUPP, errno.ENOSPC, errno.ENXIO, errno.ENODEV, errno.EPERM):
            raise
        return None
