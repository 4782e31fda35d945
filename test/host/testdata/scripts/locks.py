"""Checks that the locks on mapped files outlive two pauses, and end when they should."""

import ctypes
import fcntl
import mmap
import os
import signal
import struct
from collections.abc import Callable

import harness

SIZE = 2 * mmap.PAGESIZE
libc = ctypes.CDLL(None)
libc.mmap.restype = ctypes.c_void_p


def ofd(fd: int, start: int = 5, length: int = 10) -> None:
    fcntl.fcntl(fd, fcntl.F_OFD_SETLK, struct.pack("hhqqi4x", fcntl.F_WRLCK, 0, start, length, 0))


def exclusive(fd: int) -> None:
    fcntl.flock(fd, fcntl.LOCK_EX | fcntl.LOCK_NB)


def shared(fd: int) -> None:
    fcntl.flock(fd, fcntl.LOCK_SH | fcntl.LOCK_NB)


def posix(fd: int) -> None:
    fcntl.lockf(fd, fcntl.LOCK_EX | fcntl.LOCK_NB, 10, 5)


def hold(path: str, lock: Callable[[int], None], flags: int = mmap.MAP_SHARED) -> tuple[int, ctypes.c_void_p]:
    """Lock and map a file. Python's own mmap would keep a descriptor."""
    fd = os.open(path, os.O_CREAT | os.O_RDWR)
    os.ftruncate(fd, SIZE)
    lock(fd)
    address = ctypes.c_void_p(libc.mmap(None, SIZE, mmap.PROT_READ | mmap.PROT_WRITE, flags, fd, 0))
    ctypes.memset(address, 1, 1)
    libc.mprotect(address, mmap.PAGESIZE, mmap.PROT_READ)  # splits the mapping
    return fd, address


def hold_by_mapping(path: str, lock: Callable[[int], None], flags: int = mmap.MAP_SHARED) -> ctypes.c_void_p:
    fd, address = hold(path, lock, flags)
    os.close(fd)
    return address


def expect(when: str, path: str, lock: Callable[[int], None], taken: bool) -> None:
    """Try a lock from another process."""
    if not (child := os.fork()):
        try:
            lock(os.open(path, os.O_RDWR))
        except (BlockingIOError, PermissionError):
            os._exit(1)
        os._exit(0)
    harness.equal(f"whether {path} is locked {when}", os.waitpid(child, 0)[1] != 0, taken)


def main() -> None:
    inherited = hold_by_mapping("/disk/inherited", exclusive)
    if not (heir := os.fork()):
        signal.pause()
    mappings, descriptors, locks = [inherited], [], {"/disk/inherited": exclusive}
    for place in "/disk", "/dev/shm":
        for name, lock, flags in (
            ("flock", exclusive, mmap.MAP_SHARED),
            ("private", exclusive, mmap.MAP_PRIVATE),
            ("ofd", ofd, mmap.MAP_SHARED),
            ("readers", shared, mmap.MAP_SHARED),
            ("readers", shared, mmap.MAP_SHARED),
        ):
            mappings.append(hold_by_mapping(f"{place}/{name}", lock, flags))
            locks[f"{place}/{name}"] = ofd if lock is ofd else exclusive
        fd, address = hold(f"{place}/closed-later", exclusive)
        descriptors.append(fd)
        mappings.append(address)
        locks[f"{place}/closed-later"] = exclusive
    unmapped = os.open("/disk/apart", os.O_CREAT | os.O_RDWR)
    exclusive(unmapped)
    descriptors.append(unmapped)
    mappings.append(hold_by_mapping("/disk/apart", lambda _: None))
    fd, address = hold("/disk/mapped-again", exclusive)
    mappings += [address, ctypes.c_void_p(libc.mmap(None, SIZE, mmap.PROT_READ, mmap.MAP_SHARED, fd, 0))]
    os.close(fd)
    locks["/disk/mapped-again"] = exclusive
    records = {f"{place}/posix": posix for place in ("/disk", "/dev/shm", "/tmp")}
    for path in records:
        hold(path, posix)
    open("/disk/leased", "w").close()
    leased = os.open("/disk/leased", os.O_RDONLY)
    fcntl.fcntl(leased, fcntl.F_SETLEASE, fcntl.F_RDLCK)

    for step in range(3):
        if step > 0:
            harness.pause()
            while descriptors:
                os.close(descriptors.pop())
        for path, lock in (locks | records).items():
            expect(f"after {step} pauses", path, lock, True)
        expect(f"by a descriptor that was not mapped, after {step} pauses", "/disk/apart", exclusive, step == 0)
        expect("against readers", "/disk/readers", shared, False)
        expect("behind the range", "/disk/ofd", lambda fd: ofd(fd, 15, 0), False)
        expect("at the end of the range", "/disk/ofd", lambda fd: ofd(fd, 14, 1), True)
        harness.equal("the lease", fcntl.fcntl(leased, fcntl.F_GETLEASE), fcntl.F_RDLCK)

    for address in mappings:
        libc.munmap(address, SIZE)
    expect("by the child's mapping", "/disk/inherited", exclusive, True)
    os.kill(heir, signal.SIGKILL)
    os.waitpid(heir, 0)
    for path, lock in locks.items():
        expect("without a mapping", path, lock, False)

    signal.signal(signal.SIGIO, lambda *_: harness.fail("preflight has broken the write lease"))
    fcntl.fcntl(leased, fcntl.F_SETLEASE, fcntl.F_WRLCK)
    hold_by_mapping("/disk/twice", exclusive)
    hold_by_mapping("/disk/twice", lambda _: None)
    harness.pause()
    harness.pause()
    harness.equal("the lease after the refusals", fcntl.fcntl(leased, fcntl.F_GETLEASE), fcntl.F_WRLCK)

    signal.signal(signal.SIGIO, lambda *_: fcntl.fcntl(leased, fcntl.F_SETLEASE, fcntl.F_UNLCK))
    harness.pause()
    for path, lock in records.items():
        expect("after the accepted move", path, lock, True)


harness.run(main)
