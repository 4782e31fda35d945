"""Applies the remedies that preflight recommends. The argument names the group of cases to run.

A case is a generator with three steps. It creates an obstacle, and yields a pattern for each finding with its remedy. It applies
the remedy, and yields for the move. Then it checks that the result works.
"""

import ctypes
import fcntl
import mmap
import os
import select
import signal
import socket
import sqlite3
import struct
import subprocess
import sys
import tempfile
import threading
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import harness
from probe_linux import IPC_CREAT, IPC_NOWAIT, call, prctl

Case = Iterator[list[str] | None]

TIMEOUT = 60
CLONE_FS, CLONE_FILES, CLONE_NEWNET = 0x200, 0x400, 0x40000000
PR_SET_NAME, PR_SET_CHILD_SUBREAPER = 15, 36
SOL_NETLINK, NETLINK_ADD_MEMBERSHIP, RTNLGRP_NSID, RTNLGRP_STATS = 270, 1, 28, 36
IN_MODIFY = FAN_MODIFY = 2
FAN_MARK_ADD, FAN_MARK_MOUNT, FAN_MARK_FILESYSTEM, FAN_EVENT_ON_CHILD = 1, 0x10, 0x100, 0x8000000
IP_RECVERR, SO_ZEROCOPY, MSG_ZEROCOPY = 11, 60, 0x4000000
IP_MINTTL, TCP_FASTOPEN_NO_COOKIE = 21, 34
CLOCK_BOOTTIME, CLOCK_BOOTTIME_ALARM = 7, 9
SYS_FSOPEN, SYS_LANDLOCK_CREATE_RULESET, SYS_LANDLOCK_RESTRICT_SELF = 430, 444, 446


def await_event(fd: int | socket.socket, events: int = select.POLLIN) -> None:
    poll = select.poll()
    poll.register(fd, events)
    assert poll.poll(TIMEOUT * 1000)


def wait_until(what: str, condition: Callable[[], object]) -> None:
    deadline = time.monotonic() + TIMEOUT
    while not condition():
        assert time.monotonic() < deadline, what
        time.sleep(0.01)


def read(fd: int) -> bytes:
    await_event(fd)
    return os.read(fd, 4096)


class Worker:
    """A child process that calls setup with its socket, and then answers each request with its parent's PID."""

    def __init__(self, setup: Callable[[int], "select.epoll | None"] = lambda _: None, inherit: int = 0) -> None:
        self.fd, theirs = (s.detach() for s in socket.socketpair())
        self.pid = os.fork()
        if self.pid == 0:
            for fd in set(range(3, 256)) - {theirs, inherit}:  # the other cases' obstacles
                os.closerange(fd, fd + 1)
            epoll = setup(theirs)
            while (not epoll or epoll.poll()) and os.read(theirs, 1):
                os.write(theirs, b"%d" % os.getppid())
            os._exit(0)
        os.close(theirs)
        self.parent()

    def parent(self) -> int:
        os.write(self.fd, b"?")
        return int(read(self.fd))

    def stop(self) -> None:
        os.close(self.fd)
        os.waitpid(self.pid, 0)


def daemon() -> Case:
    def supervise(subreaper: bool, detach: bool) -> None:
        prctl(PR_SET_CHILD_SUBREAPER, subreaper)
        adopted, done = os.pipe()
        if os.fork():
            os.wait()
            os.write(done, b"!")
            os.wait() if subreaper else signal.pause()
            os._exit(0)
        if detach:
            os.setsid()
            if os.fork():
                os._exit(0)
            read(adopted)

    refused = Worker(lambda _: supervise(subreaper=True, detach=True))
    yield ["lost the leader of its session.*run it in the foreground, or let the container's first process adopt it"]
    refused.stop()
    foreground = Worker(lambda _: supervise(subreaper=True, detach=False))
    orphan = Worker(lambda _: supervise(subreaper=False, detach=True))
    yield
    harness.equal("the daemons' parents", (foreground.parent(), orphan.parent()), (foreground.pid, 1))


def epoll_set() -> Case:
    def add(epoll: select.epoll, fd: int) -> select.epoll:
        epoll.register(fd, select.EPOLLIN)
        return epoll

    shared = select.epoll()
    worker = Worker(lambda fd: add(shared, fd), inherit=shared.fileno())
    yield ["only other processes have open.*create each epoll set after the fork"]
    worker.stop()
    worker = Worker(lambda fd: add(select.epoll(), fd))
    yield
    harness.equal("the epoll worker's answer", worker.parent(), 1)


def on_thread(function: Callable, *args: object) -> ThreadPoolExecutor:
    thread = ThreadPoolExecutor(1)
    thread.submit(function, *args).result()
    return thread


def descriptor_table() -> Case:
    threads = []
    worker = Worker(lambda fd: threads.append(on_thread(call, "unshare", CLONE_FILES)))
    yield ["CLONE_FILES.*use a process instead"]
    worker.stop()
    worker = Worker()
    yield
    harness.equal("the worker's answer", worker.parent(), 1)


def vfork() -> Case:
    """The child of posix_spawn shares its parent's memory while it waits to open a named pipe. That of fork does not."""

    def start(how: str) -> subprocess.Popen:
        parent = subprocess.Popen([sys.executable, "-c", f"import os, sys; program = [sys.executable, '-V']; {how}; os.wait()"])
        wait_until("it has a child", Path(f"/proc/{parent.pid}/task/{parent.pid}/children").read_text)
        return parent

    def finish(parent: subprocess.Popen) -> None:
        Path("/disk/gate").write_text("")
        harness.equal("the parent's exit code", parent.wait(TIMEOUT), 0)

    os.mkfifo("/disk/gate")
    parent = start("os.posix_spawn(program[0], program, {}, file_actions=[(os.POSIX_SPAWN_OPEN, 0, '/disk/gate', os.O_RDONLY, 0)])")
    yield ["shares its memory with its parent.*or a separate process"]
    finish(parent)
    parent = start("os.fork() or open('/disk/gate') and os.execv(program[0], program)")
    yield
    finish(parent)


def fast_open() -> Case:
    """The client drops the SYN-ACK, so only Fast Open lets the server accept it."""

    def serve(fast: bool) -> tuple[socket.socket, socket.socket]:
        listener, client = socket.create_server(("127.0.0.1", 0)), socket.socket()
        listener.setsockopt(socket.IPPROTO_TCP, socket.TCP_FASTOPEN, fast)
        for s in listener, client:
            s.setsockopt(socket.IPPROTO_TCP, TCP_FASTOPEN_NO_COOKIE, fast)
        client.setsockopt(socket.IPPROTO_IP, IP_MINTTL, 255)
        client.setblocking(False)
        if fast:
            client.sendto(b"request", socket.MSG_FASTOPEN, listener.getsockname())
        else:
            client.connect_ex(listener.getsockname())
        return listener, client

    wait_until("the test enables Fast Open", lambda: Path("/proc/sys/net/ipv4/tcp_fastopen").read_text() == "3\n")
    listener, client = serve(fast=True)
    await_event(listener)
    with listener, client, listener.accept()[0]:
        yield ["half-open connection.*disable TCP Fast Open"]
    listener, client = serve(fast=False)
    yield
    client.setsockopt(socket.IPPROTO_IP, IP_MINTTL, 0)
    await_event(client, select.POLLOUT)
    client.send(b"request")
    harness.equal("the slow client's request", read(listener.accept()[0].detach()), b"request")


def main_thread() -> Case:
    def start(wait: bool) -> Worker:
        def answer(fd: int) -> None:
            while os.read(fd, 1):
                os.write(fd, b"%d" % os.getppid())
            os._exit(0)

        def setup(fd: int) -> None:
            thread = threading.Thread(target=answer, args=[fd])
            thread.start()
            thread.join() if wait else call("exit", 0)

        return Worker(setup)

    worker = start(wait=False)
    wait_until("the main thread has exited", lambda: "State:\tZ" in Path(f"/proc/{worker.pid}/status").read_text())
    yield ["main thread has exited.*let the main thread wait"]
    worker.stop()
    worker = start(wait=True)
    yield
    harness.equal("the other thread's answer", worker.parent(), 1)


def other_network() -> Case:
    own, thread = os.open("/proc/self/ns/net", os.O_RDONLY), on_thread(call, "unshare", CLONE_NEWNET)
    with thread.submit(socket.socket, socket.AF_UNIX).result():
        yield ["threads is in a network namespace.*keep all threads in the namespaces", "from another network namespace.*close the socket"]
    thread.submit(call, "setns", own, CLONE_NEWNET).result()
    os.close(own)
    yield
    harness.equal("the thread's interfaces", thread.submit(socket.if_nameindex).result(), socket.if_nameindex())


def netlink_groups() -> Case:
    unbound, high = (socket.socket(socket.AF_NETLINK, socket.SOCK_RAW) for _ in range(2))
    unbound.setsockopt(SOL_NETLINK, NETLINK_ADD_MEMBERSHIP, RTNLGRP_NSID)
    high.setsockopt(SOL_NETLINK, NETLINK_ADD_MEMBERSHIP, RTNLGRP_STATS)
    yield ["groups and no address.*bind the socket", "groups above 32.*only to the first 32 groups"]
    high.close()
    groups = 1 << RTNLGRP_NSID - 1
    unbound.bind((0, groups))
    yield
    harness.equal("the netlink groups", unbound.getsockname()[1], groups)


def unfinished_mount() -> Case:
    fd = call("syscall", SYS_FSOPEN, b"tmpfs", 0)
    yield ["about to mount.*close the fscontext descriptor"]
    os.close(fd)
    yield


def thread_pidfd() -> Case:
    fd = os.pidfd_open(1, os.O_EXCL)  # PIDFD_THREAD
    yield ["descriptor of a thread.*use pidfds of processes"]
    os.close(fd)
    fd = os.pidfd_open(1)
    yield
    signal.pidfd_send_signal(fd, 0)


def linked_socket() -> Case:
    listener = socket.create_server("/disk/socket", family=socket.AF_UNIX)
    os.mkdir("/disk/links")
    os.link("/disk/socket", "/disk/links/socket")
    yield ["hard link in another directory.*use a symbolic link"]
    os.remove("/disk/links/socket")
    os.symlink("/disk/socket", "/disk/links/socket")
    yield
    socket.socket(socket.AF_UNIX).connect("/disk/links/socket")
    await_event(listener)


def passed_descriptor() -> Case:
    listener, client = socket.create_server("\0passed", family=socket.AF_UNIX), socket.socket(socket.AF_UNIX)
    client.connect("\0passed")
    socket.send_fds(client, [b"!"], [os.eventfd(7)])
    yield ["unread descriptors.*wait until the program has received them"]
    server = listener.accept()[0]
    (received,) = socket.recv_fds(server, 1, 1)[1]
    yield
    harness.equal("the received eventfd", os.eventfd_read(received), 7)


def segment() -> Case:
    shmid = call("shmget", 1, 4096, IPC_CREAT | 0o600)
    yield ["not attached.*attach the segment"]
    ctypes.memmove(call("shmat", shmid, 0, 0), b"kept", 4)
    yield
    harness.equal("the segment", ctypes.string_at(call("shmat", call("shmget", 1, 0, 0), 0, 0)), b"kept")


def message_queue() -> Case:
    Path("/dev/mqueue/jobs").touch()
    yield ["use another kind of queue, or remove it"]
    os.remove("/dev/mqueue/jobs")
    queue = call("msgget", 0, 0o600)
    call("msgsnd", queue, struct.pack("l3s", 1, b"job"), 3, 0)
    yield
    harness.equal("the message's size", call("msgrcv", queue, ctypes.create_string_buffer(16), 8, 0, IPC_NOWAIT), 3)


def udp_to_itself() -> socket.socket:
    s = socket.socket(type=socket.SOCK_DGRAM)
    s.bind(("127.0.0.1", 0))
    s.connect(s.getsockname())
    return s


def send(zero_copy: bool) -> socket.socket:
    s = udp_to_itself()
    s.setsockopt(socket.SOL_SOCKET, SO_ZEROCOPY, zero_copy)
    s.send(b"sent", MSG_ZEROCOPY * zero_copy)
    return s


def zerocopy() -> Case:
    with send(zero_copy=True):
        yield ["zerocopy .*disable MSG_ZEROCOPY"]
    s = send(zero_copy=False)
    yield
    harness.equal("the datagram", read(s.fileno()), b"sent")


def socket_errors() -> Case:
    pending, queued, raw = udp_to_itself(), udp_to_itself(), socket.socket(type=socket.SOCK_RAW, proto=socket.IPPROTO_UDP)
    with udp_to_itself() as peer:
        closed = peer.getsockname()
        pending.connect(closed)
        peer.sendto(b"sent", pending.getsockname())
    await_event(pending)
    queued.setsockopt(socket.IPPROTO_IP, IP_RECVERR, 1)
    for s in pending, queued, raw:
        s.connect(closed)
        s.send(struct.pack("!4H", 9, 9, 8, 0))  # a UDP header, which the raw socket needs
        await_event(s, select.POLLERR)
    yield [f"{what}.*wait until the program reads it" for what in ("unread datagrams and the pending error", "MSG_ERRQUEUE", "RAW socket")]
    queued.recvmsg(8, 256, socket.MSG_ERRQUEUE)
    for s in pending, raw:
        s.getsockopt(socket.SOL_SOCKET, socket.SO_ERROR)
    yield
    harness.equal("the datagram behind the error", read(pending.fileno()), b"sent")


def netlink() -> Case:
    s = socket.socket(socket.AF_NETLINK, socket.SOCK_RAW)
    request = struct.pack("IHHII", 16, 1, 5, 0, 0)  # NLMSG_NOOP, with NLM_F_REQUEST and NLM_F_ACK
    s.send(request)
    yield ["unread events on a netlink socket.*wait until the program reads them"]
    answer = read(s.fileno())
    yield
    s.send(request)
    harness.equal("the netlink answer", read(s.fileno()), answer)


def listing() -> Case:
    fd, entries = os.open("/scripts", os.O_RDONLY), ctypes.create_string_buffer(1 << 16)
    call("getdents64", fd, entries, 64)
    yield ["listing the directory /scripts.*when the listing has ended"]
    call("getdents64", fd, entries, len(entries))
    yield


def inotify() -> Case:
    fd, watched = call("inotify_init"), Path("/disk/watched")
    watched.touch()
    os.open("/tmp/deleted", os.O_CREAT)
    stale, watch = (call("inotify_add_watch", fd, path, IN_MODIFY) for path in (b"/tmp/deleted", bytes(watched)))
    os.remove("/tmp/deleted")
    watched.write_text("before")
    yield ["unread inotify events.*wait until the program reads them", "path can't be found.*remove watches on deleted"]
    call("inotify_rm_watch", fd, stale)
    read(fd)
    yield
    watched.write_text("after")
    harness.equal("the event on the volume", struct.unpack_from("iI", read(fd)), (watch, IN_MODIFY))


def fanotify() -> Case:
    def mark(kind: int, path: bytes) -> int:
        fd = call("fanotify_init", 0, os.O_RDONLY)
        call("fanotify_mark", fd, FAN_MARK_ADD | kind, FAN_MODIFY | FAN_EVENT_ON_CHILD, -1, path)
        return fd

    def check(fd: int) -> None:
        (changed,) = struct.unpack_from("i", read(fd), 16)
        harness.equal("the file of the fanotify event", os.readlink(f"/proc/self/fd/{changed}"), "/marked/file")
        os.close(changed)

    whole, directory = mark(FAN_MARK_FILESYSTEM, b"/dev/shm"), mark(0, b"/marked")
    Path("/marked/file").write_text("before")
    yield ["whole file system.*watch directories or mounts", "unread fanotify events.*wait until the program reads them"]
    os.close(whole)
    check(directory)
    mount = mark(FAN_MARK_MOUNT, b"/marked")
    yield
    Path("/marked/file").write_text("after")
    check(directory)
    check(mount)


def packet_pipe() -> Case:
    ends = os.pipe2(os.O_DIRECT)
    yield ["packet mode.*without O_DIRECT"]
    for fd in ends:
        os.close(fd)
    ends = os.pipe()
    os.write(ends[1], b"piped")
    yield
    harness.equal("the pipe's data", read(ends[0]), b"piped")


def alarm_clock() -> Case:
    timer = call("timerfd_create", CLOCK_BOOTTIME_ALARM, 0)
    yield ["alarm clock.*timers that don't wake the host"]
    os.close(timer)
    timer = call("timerfd_create", CLOCK_BOOTTIME, 0)
    call("timerfd_settime", timer, 0, struct.pack("4l", 0, 10**7, 0, 10**7), 0)
    yield
    read(timer)
    read(timer)  # it has expired again since the move


def extra_mount() -> Case:
    os.mkdir("/extra")
    call("mount", b"none", b"/extra", b"ramfs", 0, 0)
    yield ["extra mount, /extra.*unmount it"]
    call("umount", b"/extra")
    yield


def no_database() -> Case:
    """Empty and random files are no obstacle, although this process has loaded SQLite and opens them as that does."""
    for size in 0, 4096:
        os.write(os.open(f"/disk/upload-{size}", os.O_CREAT | os.O_RDWR | os.O_NOFOLLOW, 0o644), os.urandom(size))
    yield
    yield


def shared_memory() -> Case:
    """Both containers run this."""
    address = call("shmat", call("shmget", 2, 4096, IPC_CREAT | 0o600), 0, 0)
    yield ["attached to System V shared memory.*share files in /dev/shm"]
    call("shmdt", address)
    fd = os.open("/dev/shm/shared", os.O_CREAT | os.O_RDWR)
    os.ftruncate(fd, 2)
    memory = mmap.mmap(fd, 2)
    yield
    memory[sys.argv[1] == "sidecar"] = 1
    harness.pause()
    harness.equal("what both containers wrote", memory[:], b"\1\1")


def known_programs() -> Case:
    """The test accepts these. The database is still empty, and looks like a temporary file."""

    def samba(_: int) -> None:
        prctl(PR_SET_NAME, b"smbd")
        os.open("/disk/letter.odt", os.O_CREAT | os.O_RDWR)

    _, path = tempfile.mkstemp(dir="/disk")
    worker, database = Worker(samba), sqlite3.connect(path)
    os.open("/disk/dovecot.index.log", os.O_CREAT | os.O_RDWR)
    fcntl.lockf(os.open("/disk/write.lock", os.O_CREAT | os.O_RDWR), fcntl.LOCK_EX)
    yield [f"sqlite .*{path} open", "samba .*/disk/letter.odt", "dovecot .*/disk/dovecot.index.log", "birth-time .*/disk/write.lock"]
    yield
    database.execute("create table orders (n)")
    harness.equal("the file server's answer", worker.parent(), 1)


def harms() -> Case:
    """The test accepts these, except for the segment: it unsets the sysctl."""
    ruleset = call("syscall", SYS_LANDLOCK_CREATE_RULESET, struct.pack("Q", 1), 8, 0)
    call("syscall", SYS_LANDLOCK_RESTRICT_SELF, ruleset, 0)
    shmid = call("shmget", 1, 4096, IPC_CREAT | 0o600)
    s, thread = send(zero_copy=True), on_thread(lambda: (call("unshare", CLONE_FS), os.chdir("/disk")))
    yield ["Landlock ruleset open.*close the ruleset after enforcing it", "not attached.*unset kernel.shm_rmid_forced"]
    os.close(ruleset)
    yield
    harness.equal("the thread's directory", thread.submit(os.getcwd).result(), os.getcwd())
    harness.equal("the datagram", read(s.fileno()), b"sent")
    harness.equal("the unattached segment", call("shmget", 1, 0, 0), shmid)


def umask() -> Case:
    """The test restarts this after the move."""

    def report() -> None:
        os.umask(0o022)
        own = thread.submit(os.umask, 0o077).result() == 0o077
        print("UMASK", "own" if own else "shared", "at start", len(os.listdir("/disk")), flush=True)

    tempfile.mkdtemp(dir="/disk")
    thread = on_thread(lambda: (call("unshare", CLONE_FS), os.umask(0o077)))
    report()
    yield ["umask of its own.*restart the container after the move"]
    yield
    report()
    harness.pause()


def follower() -> Case:
    """The test runs this again with the annotation."""
    logs = {path: os.fstat(os.open(path, os.O_CREAT | os.O_RDONLY)) for path in ("/tmp/app.log", "/disk/app.log")}
    yield ["follows the log.*annotate the pod with storage.drover.dev/file-identity: keep"]
    yield
    for path, before in logs.items():
        harness.equal(f"the inode number of {path}", os.stat(path).st_ino, before.st_ino)


GROUPS = {
    "main": [
        daemon, epoll_set, descriptor_table, linked_socket, passed_descriptor, segment, message_queue, zerocopy, socket_errors, netlink,
        listing, inotify, fanotify, packet_pipe, alarm_clock, extra_mount, main_thread, other_network, netlink_groups,
        unfinished_mount, thread_pidfd, no_database, vfork, shared_memory,
    ],
    "sidecar": [shared_memory],
    "harms": [known_programs, harms],
    "fast-open": [fast_open],
    "umask": [umask],
    "follower": [follower],
}  # fmt: skip


def main() -> None:
    cases = [case() for case in GROUPS[sys.argv[1]]]
    for _ in "obstacle", "remedy":
        for case in cases:
            for pattern in next(case) or []:
                print("EXPECT", pattern, flush=True)
        harness.pause()
    for case in cases:
        next(case, None)


harness.run(main)
