"""Checks inotify queues over three pauses. The first leaves the pod where it is. It also has a limit and a timer on its CPU time."""

import ctypes
import os
import resource
import struct
import time

import harness

IN_CREATE, IN_ALL_EVENTS, IN_Q_OVERFLOW = 0x100, 0xFFF, 0x4000
libc = ctypes.CDLL(None)


def watch(path: str, mask: int) -> int:
    queue = libc.inotify_init1(os.O_NONBLOCK)
    libc.inotify_add_watch(queue, path.encode(), mask)
    return queue


def events(queue: int) -> list[str]:
    try:
        data = os.read(queue, 1 << 16)
    except BlockingIOError:
        return []
    names = []
    while data:
        _, mask, _, length = struct.unpack_from("iIII", data)
        names.append("overflow" if mask == IN_Q_OVERFLOW else data[16 : 16 + length].rstrip(b"\0").decode())
        data = data[16 + length :]
    return names


def main() -> None:
    resource.setrlimit(resource.RLIMIT_CPU, (3600, resource.RLIM_INFINITY))
    libc.timer_create(time.CLOCK_PROCESS_CPUTIME_ID, None, ctypes.byref(ctypes.c_void_p()))
    os.makedirs("/tmp/spool")
    os.makedirs("/tmp/quiet")
    with open("/tmp/quiet/log", "w"):  # the restore opens it again
        early, late, quiet = watch("/tmp/spool", IN_CREATE), watch("/tmp/spool", IN_CREATE), watch("/tmp/quiet/log", IN_ALL_EVENTS)
        os.mknod("/tmp/spool/a")
        harness.pause()
        harness.equal("the events of a pod that stayed", events(early), ["a"])
        events(quiet)
        harness.pause()
        harness.pause()
        os.mknod("/tmp/spool/b")
        harness.equal("the events of a queue that was empty", events(early), ["b"])
        harness.equal("the events of a queue that was not", events(late), ["overflow", "b"])
        harness.equal("the events of an unchanged file", events(quiet), [])


harness.run(main)
