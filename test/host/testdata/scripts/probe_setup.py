"""Puts a process into as many unusual states as it can, for probe.py."""

import ctypes
import fcntl
import mmap
import os
import platform
import resource
import select
import signal
import socket
import struct
import threading
import time
from dataclasses import dataclass, field

from probe_linux import IPC_CREAT, IPC_SET, IPC_STAT, PAGE, SEM_UNDO, SETVAL, call, fill, if_supported, prctl, semop

DAY = 86400  # timers are set to whole days, so that they read the same throughout the test


@dataclass
class Objects:
    """What the process has created, by name."""

    descriptors: dict[str, int] = field(default_factory=dict)
    mappings: dict[str, int] = field(default_factory=dict)
    paths: dict[str, str] = field(default_factory=dict)
    timers: list[int] = field(default_factory=list)
    semaphores: int = -1
    queue: int = -1
    segment: int = -1


def is_root() -> bool:
    return os.geteuid() == 0


def thread(n: int) -> None:
    """Change the settings of the calling thread. They differ for each n from 0 to 2."""
    prctl(15, f"probe-{n}".encode())  # PR_SET_NAME
    prctl(1, signal.SIGWINCH)  # PR_SET_PDEATHSIG
    prctl(29, 70_000 + n)  # PR_SET_TIMERSLACK
    prctl(33, 1, n)  # PR_MCE_KILL
    prctl(8, n % 2)  # PR_SET_KEEPCAPS
    ctypes.CDLL("libm.so.6").fesetround(n << (22 if platform.machine() == "aarch64" else 10))
    nice = os.nice(n)
    call("ioprio_set", 1, 0, 2 << 13 | 5 + n)  # best effort
    if_supported(call, "personality", [0x20000, 8, 0][n])  # UNAME26, PER_LINUX32
    signal.pthread_sigmask(signal.SIG_BLOCK, [signal.SIGRTMIN + 4 + n])
    call("raise", signal.SIGRTMIN + 4 + n)
    call("sigaltstack", struct.pack("PiN", _map(16), 0, 16 * PAGE), 0)
    if n == 0:
        return
    cpus = sorted(os.sched_getaffinity(os.getpid()))
    os.sched_setaffinity(0, [cpus[n % len(cpus)]])
    reset_on_fork, time_slice = n - 1, n * 5_000_000
    call("sched_setattr", 0, struct.pack("IIQiIQQQ", 48, os.SCHED_BATCH, reset_on_fork, nice, 0, time_slice, 0, 0), 0)
    if_supported(prctl, 53, n - 1, 4 * n)  # PR_SET_SPECULATION_CTRL: disable store bypass; disable indirect branches for good
    if_supported(call, "set_mempolicy", n, struct.pack("Q", 1), 64)  # prefer node 0; bind to it
    if n == 2:
        prctl(38, 1)  # PR_SET_NO_NEW_PRIVS
        allow = ctypes.create_string_buffer(struct.pack("HBBI", 6, 0, 0, 0x7FFF0000))
        prctl(22, 2, struct.pack("HP", 1, ctypes.addressof(allow)))  # PR_SET_SECCOMP


def process() -> Objects:
    """Change the settings of the main process, and create its objects."""
    home = f"/tmp/probe-{os.getuid()}"
    os.makedirs(home)
    os.chdir(home)
    os.umask(0o027)
    prctl(36, 1)  # PR_SET_CHILD_SUBREAPER
    if if_supported(prctl, 41, 1, 2) is None:  # PR_SET_THP_DISABLE, except where advised
        prctl(41, 1)
    if_supported(call, "membarrier", 16, 0, 0)  # register for private expedited barriers
    if os.path.exists("/proc/self/coredump_filter"):
        _write("/proc/self/coredump_filter", "0x7")
    for limit, soft in (resource.RLIMIT_NOFILE, 777), (resource.RLIMIT_MSGQUEUE, 4096), (resource.RLIMIT_RTTIME, 10**9):
        resource.setrlimit(limit, (soft, soft + 1))
    if is_root():
        socket.sethostname("renamed")
        call("setdomainname", b"example", 7)
        if_supported(call, "add_key", b"user", b"probe", b"value", 5, -2)  # to the process's own keyring
    o = Objects()
    for create in _signals, _memory, _files, _pipes, _events, _sockets, _system_v:
        create(o)
    return o


def child(o: Objects) -> None:
    """Change the settings that would hinder the main process."""
    os.setsid()
    semop(o.semaphores, 0, -2, SEM_UNDO)
    semop(o.semaphores, 1, 3, SEM_UNDO)
    if_supported(prctl, 67, 1)  # PR_SET_MEMORY_MERGE
    if_supported(prctl, 65, 1)  # PR_SET_MDWE
    call("mlockall", 2 | 4)  # MCL_FUTURE, MCL_ONFAULT
    if is_root():
        os.chroot("/")
        os.setgroups([7, 8])
        prctl(24, 27)  # PR_CAPBSET_DROP of CAP_MKNOD
        prctl(28, 1 | 4)  # PR_SET_SECUREBITS: no root, no setuid fixup
        os.setresgid(11, 12, 13)
        os.setresuid(21, 22, 23)
        call("setfsgid", 11)
        bind, lock = 1 << 10, 1 << 14  # CAP_NET_BIND_SERVICE, CAP_IPC_LOCK
        call("capset", struct.pack("Ii", 0x20080522, 0), struct.pack("6I", lock, bind | lock, bind, 0, 0, 0))
        prctl(47, 2, 10)  # PR_CAP_AMBIENT_RAISE
        prctl(4, 1)  # PR_SET_DUMPABLE, or it could not read all of its /proc


def _write(path: str, text: str) -> None:
    with open(path, "w") as f:
        f.write(text)


def _map(pages: int, protection: int = 3, flags: int = mmap.MAP_PRIVATE | mmap.MAP_ANONYMOUS, fd: int = -1) -> int:
    """Map memory between two inaccessible pages, so that it does not merge with its neighbours."""
    start = call("mmap", 0, (pages + 2) * PAGE, 0, mmap.MAP_PRIVATE | mmap.MAP_ANONYMOUS, -1, 0)
    return call("mmap", start + PAGE, pages * PAGE, protection, flags | 0x10, fd, 0)  # MAP_FIXED


def _signals(o: Objects) -> None:
    signal.signal(signal.SIGUSR1, lambda *_: None)
    signal.signal(signal.SIGHUP, signal.SIG_IGN)
    signal.pthread_sigmask(signal.SIG_BLOCK, [signal.SIGUSR2, signal.SIGRTMIN + 1])
    os.kill(os.getpid(), signal.SIGUSR2)
    call("sigqueue", os.getpid(), signal.SIGRTMIN + 1, 42)
    signal.setitimer(signal.ITIMER_REAL, DAY, 2 * DAY)
    signal.setitimer(signal.ITIMER_VIRTUAL, 3 * DAY)
    signal.setitimer(signal.ITIMER_PROF, 0, 4 * DAY)  # stopped, but it keeps its interval
    for clock in time.CLOCK_REALTIME, time.CLOCK_MONOTONIC, time.CLOCK_BOOTTIME, time.CLOCK_PROCESS_CPUTIME_ID:
        event = struct.pack("Pii48x", clock, signal.SIGUSR1, 0)
        o.timers += fill("i", lambda b: call("timer_create", clock, event, b))
        call("timer_settime", o.timers[-1], 0, struct.pack("4q", DAY, 0, 2 * DAY, 0), 0)

    def leave_timer() -> None:
        event = struct.pack("Piii44x", 0, signal.SIGUSR1, 4, threading.get_native_id())  # SIGEV_THREAD_ID
        o.timers += fill("i", lambda b: call("timer_create", time.CLOCK_MONOTONIC, event, b))

    leaving = threading.Thread(target=leave_timer)
    leaving.start()
    leaving.join()


def _memory(o: Objects) -> None:
    def region(name: str, **how: int) -> int:
        o.mappings[name] = _map(2, **how)
        ctypes.memmove(o.mappings[name], name.encode(), len(name))
        return o.mappings[name]

    advice = {"random": 1, "sequential": 2, "dontfork": 10, "mergeable": 12, "hugepage": 14, "nohugepage": 15, "dontdump": 16, "wipeonfork": 18}
    for name, value in advice.items():
        if_supported(call, "madvise", region(name), 2 * PAGE, value)
    region("shared", flags=mmap.MAP_SHARED | mmap.MAP_ANONYMOUS)
    region("noreserve", flags=mmap.MAP_PRIVATE | mmap.MAP_ANONYMOUS | 0x4000)
    call("mprotect", region("readonly"), 2 * PAGE, mmap.PROT_READ)
    call("mlock", region("locked"), 2 * PAGE)
    call("mlock2", region("locked-on-fault"), 2 * PAGE, 1)
    if_supported(prctl, 0x53564D41, 0, region("named"), 2 * PAGE, b"probe")  # PR_SET_VMA
    if_supported(call, "mbind", region("bound"), 2 * PAGE, 2, struct.pack("Q", 1), 64, 0)
    if_supported(call, "mseal", region("sealed"), 2 * PAGE, 0)
    unused, key = (if_supported(call, "pkey_alloc", 0, 0) for _ in range(2))
    if key:
        call("pkey_free", unused)
        call("pkey_mprotect", region("keyed"), 2 * PAGE, 3, key)


def _files(o: Objects) -> None:
    def create(name: str, flags: int = 0) -> int:
        o.descriptors[name] = os.open(name, os.O_CREAT | os.O_RDWR | flags, 0o640)
        os.write(o.descriptors[name], name.encode().ljust(2 * PAGE))
        os.lseek(o.descriptors[name], 3, os.SEEK_SET)
        return o.descriptors[name]

    create("file-appended", os.O_APPEND | os.O_NOATIME | os.O_DSYNC | os.O_NONBLOCK)
    fcntl.flock(create("file-flocked"), fcntl.LOCK_SH)
    fcntl.lockf(create("file-locked"), fcntl.LOCK_EX, 10, 5)
    fcntl.fcntl(create("file-ofd-locked"), fcntl.F_OFD_SETLK, struct.pack("hhqqi4x", fcntl.F_RDLCK, 0, 1, 2, 0))
    os.fchmod(create("file-deleted"), 0o604)
    os.unlink("file-deleted")
    o.mappings["file-shared"] = _map(2, flags=mmap.MAP_SHARED, fd=create("file-mapped"))
    o.mappings["file-private"] = _map(2, flags=mmap.MAP_PRIVATE, fd=o.descriptors["file-mapped"])
    o.descriptors["file-duplicate"] = os.dup2(o.descriptors["file-mapped"], 700)
    o.descriptors["file-path"] = os.open("file-mapped", os.O_PATH)
    o.descriptors["directory"] = os.open(".", os.O_DIRECTORY)
    o.descriptors["device"] = os.open("/dev/zero", os.O_RDONLY)
    memfd = o.descriptors["memfd"] = os.memfd_create("probe", os.MFD_ALLOW_SEALING)
    os.write(memfd, b"sealed")
    os.fchmod(memfd, 0o640)
    fcntl.fcntl(memfd, fcntl.F_ADD_SEALS, fcntl.F_SEAL_GROW | fcntl.F_SEAL_WRITE)

    shm = o.paths["shm-directory"] = f"/dev/shm/probe-{os.getuid()}"
    os.mkdir(shm)
    file, link = o.paths["shm-file"], o.paths["shm-link"] = f"{shm}/file", f"{shm}/link"
    _write(file, "shared")
    os.symlink("file", link)
    if_supported(os.setxattr, file, "user.probe", b"\0value")
    entries = (1, 6, -1), (2, 4, 77), (4, 4, -1), (0x10, 4, -1), (0x20, 0, -1)  # also readable by user 77
    acl = struct.pack("I", 2) + b"".join(struct.pack("HHi", *e) for e in entries)
    if_supported(os.setxattr, file, "system.posix_acl_access", acl)
    if_supported(os.setxattr, shm, "system.posix_acl_default", acl)
    for path in link, file, shm:
        os.utime(path, ns=(4 * 10**18 + 1, 10**18 + 2), follow_symlinks=False)  # reading leaves a future access time alone


def _pipes(o: Objects) -> None:
    r, w = o.descriptors["pipe-read"], o.descriptors["pipe-write"] = os.pipe()
    fcntl.fcntl(w, fcntl.F_SETPIPE_SZ, 32 * PAGE)
    os.write(w, b"unread")
    os.fchmod(r, 0o640)
    fcntl.fcntl(r, fcntl.F_SETOWN, os.getpid())
    fcntl.fcntl(r, fcntl.F_SETSIG, signal.SIGWINCH)
    fcntl.fcntl(r, fcntl.F_SETFL, os.O_NONBLOCK | os.O_ASYNC)
    o.descriptors["pipe-ended"], w = os.pipe()
    os.close(w)
    os.mkfifo("fifo")
    o.descriptors["fifo"] = os.open("fifo", os.O_RDWR)
    os.write(o.descriptors["fifo"], b"queued")


def _events(o: Objects) -> None:
    d = o.descriptors
    d["eventfd-large"] = os.eventfd(0, os.EFD_NONBLOCK)
    os.eventfd_write(d["eventfd-large"], 1 << 40 | 5)
    d["eventfd-semaphore"] = os.eventfd(3, os.EFD_SEMAPHORE | os.EFD_NONBLOCK)
    d["eventfd-empty-semaphore"] = os.eventfd(0, os.EFD_SEMAPHORE | os.EFD_NONBLOCK)
    d["signalfd"] = call("signalfd", -1, struct.pack("Q120x", 1 << signal.SIGUSR2 - 1), os.O_NONBLOCK)
    d["pidfd"] = os.pidfd_open(os.getpid())
    d["inotify"] = call("inotify_init1", os.O_NONBLOCK)
    call("inotify_add_watch", d["inotify"], b"file-locked", 0x800)  # IN_MOVE_SELF
    for name, clock, flags, value in (
        ("relative", time.CLOCK_BOOTTIME, 0, DAY),
        ("absolute", time.CLOCK_MONOTONIC, 1, int(time.monotonic()) + DAY),
        ("cancelable", time.CLOCK_REALTIME, 3, int(time.time()) + DAY),
        ("stopped", time.CLOCK_REALTIME, 3, 0),
        ("expired", time.CLOCK_MONOTONIC, 1, 1),
    ):
        d[f"timerfd-{name}"] = call("timerfd_create", clock, os.O_NONBLOCK)
        call("timerfd_settime", d[f"timerfd-{name}"], flags, struct.pack("4q", 0 if value < DAY else 2 * DAY, 0, value, 0), 0)
    select.select([d["timerfd-expired"]], [], [])
    with select.epoll() as epoll:
        epoll.register(d["pipe-ended"], select.EPOLLIN | select.EPOLLONESHOT)
        epoll.poll()  # disarms it
        epoll.register(d["eventfd-empty-semaphore"], select.EPOLLIN | select.EPOLLET)
        epoll.register(d["timerfd-relative"], select.EPOLLIN | select.EPOLLONESHOT)
        epoll.register(d["inotify"], select.EPOLLIN | select.EPOLLEXCLUSIVE)
        d["epoll"] = os.dup(epoll.fileno())


def _sockets(o: Objects) -> None:
    listener = socket.create_server(("127.0.0.1", 0), backlog=7)
    client = socket.create_connection(listener.getsockname())
    server, _ = listener.accept()
    client.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
    server.setsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE, 1)
    udp = socket.socket(socket.AF_INET, socket.SOCK_DGRAM)
    udp.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEPORT, 1)
    udp.bind(("127.0.0.1", 0))
    twin = socket.socket(socket.AF_INET, socket.SOCK_DGRAM)
    twin.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEPORT, 1)
    twin.bind(udp.getsockname())
    unix, peer = socket.socketpair()
    peer.send(b"unread")
    sockets = {"tcp-listener": listener, "tcp-client": client, "tcp-server": server, "udp": udp, "udp-twin": twin}
    sockets |= {"unix": unix, "unix-peer": peer}
    o.descriptors |= {f"socket-{name}": s.detach() for name, s in sockets.items()}


def _system_v(o: Objects) -> None:
    key = 0x7000 + os.getuid()
    o.semaphores = call("semget", key, 2, IPC_CREAT | 0o666)
    call("semctl", o.semaphores, 0, SETVAL, 5)
    semop(o.semaphores, 1, 1)
    o.queue = call("msgget", key, IPC_CREAT | 0o640)
    call("msgsnd", o.queue, struct.pack("q", 9) + b"message" * 1300, 9100, 0)  # more than the default limit
    status = ctypes.create_string_buffer(256)
    call("msgctl", o.queue, IPC_STAT, status)
    struct.pack_into("Q", status, 88, 5000)  # msg_qbytes
    call("msgctl", o.queue, IPC_SET, status)
    o.segment = call("shmget", key, 2 * PAGE, IPC_CREAT | 0o600)
    if not is_root():  # only one container of a pod may have segments attached
        o.mappings["segment"] = call("shmat", o.segment, 0, 0)
        ctypes.memmove(o.mappings["segment"], b"segment", 7)
    call("shmctl", o.segment, 11, 0)  # SHM_LOCK
