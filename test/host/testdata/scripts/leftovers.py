"""On its first start, creates the obstacles whose remedy is a restart."""

import ctypes
import os
import struct
from pathlib import Path

import harness
from probe_linux import call

IN_MODIFY = 2


def trace_once() -> None:
    """Hit a return probe on a function of libc, and remove the probe."""
    address = ctypes.cast(ctypes.CDLL(None).getppid, ctypes.c_void_p).value
    for span, _, offset, *rest in map(str.split, Path("/proc/self/maps").read_text().splitlines()):
        start, end = (int(bound, 16) for bound in span.split("-"))
        if address in range(start, end):
            kind, path = int(Path("/sys/bus/event_source/devices/uprobe/type").read_text()), ctypes.create_string_buffer(rest[-1].encode())
            event = struct.pack("IIQ40xQQ", kind, 72, 1, ctypes.addressof(path), address - start + int(offset, 16))  # perf_event_attr
            fd = call("perf_event_open", event, 0, -1, -1, 0)
            os.getppid()
            os.close(fd)


def create_obstacles() -> None:
    trace_once()
    print("EXPECT uprobes.*stop the tracer, and then restart the container")
    os.posix_fallocate(os.open("/tmp/rotated", os.O_CREAT | os.O_RDWR), 0, 1100 << 20)
    call("inotify_add_watch", call("inotify_init"), b"/tmp/rotated", IN_MODIFY)
    os.remove("/tmp/rotated")
    print("EXPECT a deleted file of 1100 MiB.*restart the container")
    print("EXPECT path can't be found.*restart the container", flush=True)


def main() -> None:
    start = len(list(Path("/disk").glob("start-*"))) + 1
    Path(f"/disk/start-{start}").touch()
    print("START", start, flush=True)
    if start == 1:
        create_obstacles()
    harness.pause()


harness.run(main)
