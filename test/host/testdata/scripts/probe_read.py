"""Reads everything that a process can learn about itself, for probe.py.

Each reader yields names and values. A value that can't be read is its error, so a kernel without some feature reads the same
before and after a move. Left out are only figures that change while a process merely runs, such as its resident memory.
"""

import ctypes
import errno
import fcntl
import glob
import mmap
import os
import re
import resource
import select
import signal
import socket
import struct
import termios
import time
from collections.abc import Callable, Iterator

from probe_linux import GETVAL, IPC_STAT, PAGE, call, fill, prctl
from probe_setup import DAY, Objects

Values = Iterator[tuple[str, object]]


class Counter(int):
    """A value that may grow, but not shrink."""


def attempt(function: Callable, *args: object) -> object:
    try:
        return function(*args)
    except OSError as e:
        return errno.errorcode[e.errno]


def within(prefix: str, values: Values) -> Values:
    return ((f"{prefix}.{name}", value) for name, value in values)


def _text(path: str) -> str:
    def read() -> str:
        with open(path, errors="replace") as f:
            return f.read()

    return attempt(read)


def _fields(text: str) -> Values:
    for line in text.splitlines():
        name, _, value = line.partition(":")
        yield name.strip().replace(" ", "_"), " ".join(value.split())


def _days(*seconds: float) -> list[object]:
    return [round(s / DAY) if s else "zero" for s in seconds]


def _timer(get: str, timer: int) -> list[object]:
    interval, interval_ns, value, value_ns = fill("4q", lambda b: call(get, timer, b))
    return _days(value + value_ns / 1e9, interval + interval_ns / 1e9)


# Options of prctl(2) that return their value, and those that store it.
_RETURNED = {
    "DUMPABLE": (3,), "KEEPCAPS": (7,), "TIMING": (13,), "SECCOMP": (21,), "SECUREBITS": (27,), "TIMERSLACK": (30,),
    "MCE_KILL": (34,), "NO_NEW_PRIVS": (39,), "THP_DISABLE": (42,), "SVE_VL": (51,), "STORE_BYPASS": (52, 0),
    "INDIRECT_BRANCH": (52, 1), "L1D_FLUSH": (52, 2), "TAGGED_ADDR_CTRL": (56,), "IO_FLUSHER": (58,), "PAC_KEYS": (61,),
    "MDWE": (66,), "MEMORY_MERGE": (68,),
}  # fmt: skip
_STORED = {"PDEATHSIG": 2, "NAME": 16, "TSC": 25, "CHILD_SUBREAPER": 37, "TID_ADDRESS": 40}

# Fields of proc_pid_stat(5), by number.
_STAT = {
    4: "ppid", 5: "pgrp", 6: "session", 7: "tty_nr", 8: "tpgid", 18: "priority", 19: "nice", 20: "num_threads", 22: "starttime",
    25: "rsslim", 26: "startcode", 27: "endcode", 28: "startstack", 38: "exit_signal", 40: "rt_priority", 41: "policy",
    45: "start_data", 46: "end_data", 47: "start_brk", 48: "arg_start", 49: "arg_end", 50: "env_start", 51: "env_end",
}  # fmt: skip


def task(directory: str) -> Values:
    """Read what others can see of a thread or process."""
    for name, value in _fields(_text(f"{directory}/status")):
        if name.endswith("ctxt_switches"):
            yield f"status.{name}", Counter(value)
        elif not re.match("Vm(?!Lck|Pin)|Rss|SigQ|State", name):  # SigQ counts the signals of the user on the whole host
            yield f"status.{name}", value
    stat = _text(f"{directory}/stat").rpartition(")")[2].split()
    yield "stat.state", stat[0].replace("R", "S").replace("D", "S")
    yield from ((f"stat.{name}", stat[number - 3]) for number, name in _STAT.items())


def thread() -> Values:
    """Read the state of the calling thread."""
    yield from task("/proc/thread-self")
    for name in "comm", "personality", "loginuid", "sessionid", "cgroup", "cpuset", "oom_score_adj", "attr/current":
        yield name, _text(f"/proc/thread-self/{name}")
    for name in os.listdir("/proc/thread-self/ns"):
        yield f"ns.{name}", attempt(os.readlink, f"/proc/thread-self/ns/{name}")
    for name, args in _RETURNED.items():
        yield f"prctl.{name}", attempt(prctl, *args)
    for name, option in _STORED.items():
        yield f"prctl.{name}", attempt(fill, "16s", lambda b: prctl(option, b))
    yield "sched_getattr", attempt(fill, "IIQiIQQQII", lambda b: call("sched_getattr", 0, b, 56, 0))
    yield "sched_getaffinity", sorted(os.sched_getaffinity(0))
    yield "ioprio_get", attempt(call, "ioprio_get", 1, 0)
    yield "get_mempolicy", attempt(fill, "qQ", lambda b: call("get_mempolicy", b, ctypes.byref(b, 8), 1024, 0, 0))
    yield "get_robust_list", attempt(fill, "PN", lambda b: call("get_robust_list", 0, b, ctypes.byref(b, 8)))
    yield "sigaltstack", fill("PiN", lambda b: call("sigaltstack", 0, b))
    yield "pkey_get", [attempt(call, "pkey_get", key) for key in keys()]
    yield "rounding", ctypes.CDLL("libm.so.6").fegetround()
    yield "uname", tuple(os.uname())
    yield "CLOCK_THREAD_CPUTIME_ID", Counter(time.thread_time_ns())


def process() -> Values:
    """Read the state that the threads of the calling process share."""
    for name in "cmdline", "environ", "auxv", "limits", "coredump_filter", "uid_map", "gid_map", "setgroups":
        yield name, _text(f"/proc/self/{name}")
    for name in "exe", "cwd", "root":
        yield name, attempt(os.readlink, f"/proc/self/{name}")
    yield "threads", sorted(os.listdir("/proc/self/task"))
    yield "descriptors", sorted(os.listdir("/proc/self/fd"))
    yield "timers", sorted(timer for timer in _text("/proc/self/timers").split("ID: ") if not re.search("tid|none", timer))
    for number in range(1, signal.NSIG):
        yield f"sigaction.{number}", attempt(fill, "4Q", lambda b: call("rt_sigaction", number, 0, b, 8))
    for which in "REAL", "VIRTUAL", "PROF":
        yield f"getitimer.{which}", _days(*signal.getitimer(getattr(signal, f"ITIMER_{which}")))
    for clock in "MONOTONIC", "MONOTONIC_RAW", "BOOTTIME", "PROCESS_CPUTIME_ID":
        yield f"CLOCK_{clock}", Counter(time.clock_gettime_ns(getattr(time, f"CLOCK_{clock}")))
    yield "timens_offsets", _text("/proc/self/timens_offsets")
    yield "getrusage", Counter(resource.getrusage(resource.RUSAGE_SELF).ru_minflt)
    yield "io", Counter(dict(_fields(_text("/proc/self/io"))).get("rchar", 0))
    yield "membarrier", attempt(call, "membarrier", 8, 0, 0)
    for name, keyring in ("process", -2), ("session", -3):
        yield f"keyring.{name}", attempt(call, "keyctl", 0, keyring, 0)
    page = call("mmap", 0, PAGE, mmap.PROT_READ, mmap.MAP_PRIVATE | mmap.MAP_ANONYMOUS, -1, 0)
    yield "new-mapping.resident", fill("B", lambda b: call("mincore", page, PAGE, b))
    yield "new-mapping.locked", attempt(call, "msync", page, PAGE, 2)  # MS_INVALIDATE fails on locked memory
    call("munmap", page, PAGE)
    yield "protection-keys", keys()


def keys() -> list[int]:
    """Return the memory protection keys that are allocated."""
    page = call("mmap", 0, PAGE, 0, mmap.MAP_PRIVATE | mmap.MAP_ANONYMOUS, -1, 0)
    allocated = [key for key in range(1, 16) if attempt(call, "pkey_mprotect", page, PAGE, 0, key) == 0]
    call("munmap", page, PAGE)
    return allocated


def objects(o: Objects) -> Values:
    yield from _mappings(o)
    for name, fd in (o.descriptors | {"stdin": 0, "stdout": 1}).items():
        yield from within(name, _descriptor(name, fd))
    for name, path in o.paths.items():
        yield from within(name, _file(os.lstat(path)))
        yield f"{name}.st_atime", os.lstat(path).st_atime_ns > 4 * 10**18
        yield f"{name}.xattrs", {a: os.getxattr(path, a) for a in os.listxattr(path, follow_symlinks=False)}
    for timer in o.timers:
        yield f"timer_gettime.{timer}", _timer("timer_gettime", timer)
    for kind, number in ("sem", o.semaphores), ("msg", o.queue), ("shm", o.segment):
        names, *rows = (line.split() for line in _text(f"/proc/sysvipc/{kind}").splitlines())
        row = next(row for row in rows if int(row[1]) == number)
        yield from ((f"sysvipc.{kind}.{name}", value) for name, value in zip(names, row) if name not in ("rss", "swap"))
    yield "semaphores.values", [call("semctl", o.semaphores, n, GETVAL) for n in range(2)]
    yield "semaphores.used", fill("48xq", lambda b: call("semctl", o.semaphores, 0, IPC_STAT, b)) != (0,)
    yield "queue.qbytes", fill("88xQ", lambda b: call("msgctl", o.queue, IPC_STAT, b))
    yield "queue.first", attempt(fill, "q9100s", lambda b: call("msgrcv", o.queue, b, 9100, 0, 0o44000))  # MSG_COPY, IPC_NOWAIT


def _mappings(o: Objects) -> Values:
    names = {address: name for name, address in o.mappings.items()}
    files = []
    for entry in re.split(r"\n(?=[0-9a-f]+-)", _text("/proc/self/smaps")):
        head, _, rest = entry.partition("\n")
        addresses, protection, offset, _, _, *path = head.split()
        start = int(addresses.partition("-")[0], 16)
        if path and path[0].startswith(("/usr", "[vdso")):
            files.append((addresses, protection, offset, path))
        if start not in names:
            continue
        name, details = f"mapping-{names[start]}", dict(_fields(rest))
        yield f"{name}.maps", (addresses, protection, offset)
        yield f"{name}.name", path
        yield f"{name}.content", ctypes.string_at(start, 32)
        yield f"{name}.ProtectionKey", details.get("ProtectionKey")
        yield f"{name}.mbind", attempt(fill, "i", lambda b: call("get_mempolicy", b, 0, 0, start, 2))
        flags = details["VmFlags"].split()
        # The rest is the kernel's bookkeeping, and drover's while it tracks writes or loads pages.
        for flag in "rd wr ex sh mr mw me ms gd lo lf sr rr dc de nr ht wf dd hg nh mg sl".split():
            yield f"{name}.VmFlags.{flag}", flag in flags
    yield "mapped-files", files


def _file(st: os.stat_result) -> Values:
    for name in "mode", "ino", "dev", "nlink", "uid", "gid", "size", "rdev":
        yield f"st_{name}", getattr(st, f"st_{name}")
    yield "st_mtime", st.st_mtime_ns
    yield "st_ctime", st.st_ctime_ns


def _descriptor(name: str, fd: int) -> Values:
    yield from _file(os.fstat(fd))
    yield "link", re.sub(r"\[\d+]", "", os.readlink(f"/proc/self/fd/{fd}"))  # the number is st_ino
    for command, number in {"GETFD": 1, "GETFL": 3, "GETOWN": 9, "GETSIG": 11, "GETLEASE": 1025, "GETPIPE_SZ": 1032, "GET_SEALS": 1034}.items():
        yield f"F_{command}", attempt(fcntl.fcntl, fd, number)
    yield "FIONREAD", attempt(fcntl.ioctl, fd, termios.FIONREAD, bytes(4))
    poll = select.poll()
    poll.register(fd, select.POLLIN | select.POLLOUT | select.POLLPRI | select.POLLRDHUP)
    ignored = ["ino", "it_value"]
    if name in ("timerfd-cancelable", "timerfd-stopped"):  # each step of the host's clock is a tick, but makes read fail
        ignored.append("ticks")
        yield "expired", attempt(os.readv, fd, [bytearray(8)]) == 8
    else:
        yield "poll", poll.poll(0)
    info = _text(f"/proc/self/fdinfo/{fd}")
    info = re.sub(r" (ino|sdev|fhandle-\w+|f_handle):\w+| \w+:\w+:\d+", "", info)  # file identity again
    lists: dict[str, list[str]] = {}
    for field, value in _fields(info):
        lists.setdefault(field, []).append(value)
    yield from ((f"fdinfo.{field}", sorted(values)) for field, values in lists.items() if field not in ignored)
    if name.startswith(("file", "memfd")):
        yield "content", attempt(os.pread, fd, 32, 0)
    if name.startswith("timerfd"):
        yield "timerfd_gettime", _timer("timerfd_gettime", fd)
    if name.startswith("eventfd"):
        os.eventfd_write(fd, 2)
        taken = os.eventfd_read(fd)
        yield "read", taken
        if taken == 1:
            os.eventfd_read(fd)
        else:
            os.eventfd_write(fd, taken - 2)
    if name.startswith("socket"):
        yield from _socket(fd)


# Statistics, and values that the kernel keeps changing: SO_INCOMING_CPU, SO_MEMINFO; TCP_MAXSEG, TCP_INFO, TCP_QUICKACK,
# TCP_TIMESTAMP, TCP_CC_INFO.
_TUNED = {"SOL_SOCKET": (49, 55), "SOL_TCP": (2, 11, 12, 24, 26)}
_NEWER_OPTIONS = {"SO_COOKIE": 57, "SO_NETNS_COOKIE": 71, "SO_BUF_LOCK": 72, "SO_PEERGROUPS": 59, "TCP_QUEUE_SEQ": 21}
_SO_PEERPIDFD = 77  # it would open a descriptor


def _socket(fd: int) -> Values:
    with socket.socket(fileno=os.dup(fd)) as s:
        yield "getsockname", s.getsockname()
        yield "getpeername", attempt(s.getpeername)
        if s.family == socket.AF_INET and s.type == socket.SOCK_STREAM:
            yield "large-segments", s.getsockopt(socket.SOL_TCP, socket.TCP_MAXSEG) > 1000
        for level, prefix in ("SOL_SOCKET", "SO_"), ("SOL_IP", "IP_"), ("SOL_TCP", "TCP_"), ("SOL_UDP", "UDP_"):
            names = {value: name for name, value in (vars(socket) | _NEWER_OPTIONS).items() if name.startswith(prefix)}
            for option in range(1, 110):
                if option not in _TUNED.get(level, ()) and (level, option) != ("SOL_SOCKET", _SO_PEERPIDFD):
                    value = attempt(s.getsockopt, getattr(socket, level), option, 8 if option == 71 else 64)
                    yield names.get(option, f"{prefix}{option}"), value


def container() -> Values:
    """Read the state of the namespaces."""
    for line in _text("/proc/self/mountinfo").splitlines():
        (number, _, device, root, point, options, *_), (kind, *_) = (half.split() for half in line.split(" - "))
        yield f"mountinfo.{point}.{'mask' if root.endswith('/null') else 'options'}", (kind, options)
        yield f"mountinfo.{point}.source", (number, device, root)
    yield "statvfs.shm", os.statvfs("/dev/shm").f_blocks
    yield "boot_id", _text("/proc/sys/kernel/random/boot_id")
    yield "last_pid", _text("/proc/loadavg").split()[-1]
    for pattern in "kernel/*name", "kernel/shm*", "kernel/msg*", "kernel/sem*", "fs/mqueue/*", "net/[ciu]*/*", "net/*/conf/*/*":
        for path in filter(os.path.isfile, glob.glob(f"/proc/sys/{pattern}")):
            yield path[1:].removeprefix("proc/").replace("/", "."), _text(path)
    for name in "address", "mtu", "flags", "tx_queue_len", "operstate", "ifindex":
        yield f"eth0.{name}", _text(f"/sys/class/net/eth0/{name}")
    yield "interfaces", sorted(name for _, name in socket.if_nameindex())
    yield "routes", _text("/proc/net/route")
    yield "routes6", sorted(line.split()[:6] + line.split()[8:] for line in _text("/proc/net/ipv6_route").splitlines())
    yield "addresses6", sorted(line.split()[:1] + line.split()[2:] for line in _text("/proc/net/if_inet6").splitlines())
    yield "neighbours", _text("/proc/net/arp")
    for name in "hosts", "hostname", "resolv.conf":
        yield f"etc.{name}", _text(f"/etc/{name}")
