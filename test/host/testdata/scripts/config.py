"""Uses a ConfigMap and a Secret through two moves and an update. It never prints the Secret's value."""

import ctypes
import mmap
import os
import select
from pathlib import Path

import harness

IN_MOVED_TO = 0x80


def version(value: bytes) -> bytes:
    return value[-1:]


def main() -> None:
    files = [os.open(path, os.O_RDONLY) for path in ("/config/secret/password", "/config/mode", "/etc/password")]
    mapped = mmap.mmap(files[0], 0, prot=mmap.PROT_READ)
    libc = ctypes.CDLL(None)
    watch = libc.inotify_init()
    libc.inotify_add_watch(watch, b"/config", IN_MOVED_TO)

    def check(current: bytes, updated: bool) -> None:
        harness.equal("the open files", [version(os.pread(fd, 100, 0)) for fd in files], [b"1"] * 3)
        harness.equal("the mapping", version(mapped[:]), b"1")
        harness.equal("the subPath", version(Path("/etc/password").read_bytes()), b"1")
        harness.equal("the Secret", version(Path("/config/secret/password").read_bytes()), current)
        harness.equal("the ConfigMap", version(Path("/config/mode").read_bytes()), current)
        harness.equal("writable", os.access("/config/mode", os.W_OK), False)
        events = os.read(watch, 4096) if select.select([watch], [], [], 0)[0] else b""
        harness.equal("an event for ..data", b"..data" in events, updated)

    harness.equal("the variable", version(os.environb[b"PASSWORD"]), b"1")
    harness.pause()
    check(b"1", updated=False)
    harness.pause()
    check(b"2", updated=True)
    harness.pause()
    check(b"2", updated=False)


harness.run(main)
