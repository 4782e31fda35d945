"""Checks that files keep their inode numbers, birth times and locks. Arguments: the number of pauses, and "sqlite" or "files"."""

import ctypes
import fcntl
import os
import sqlite3
import struct
import sys
import threading

import harness

PLACES = ["/tmp", "/disk", "/named", "/part", "/memory", "/dev/shm"]
JOURNALS = ["delete", "truncate", "persist", "memory", "wal", "off"]
COPIED_UP = "/scripts/runtime.py"  # any file of the image


def inodes(top: str) -> dict[str, int]:
    """Return the inode number of everything below top."""
    return {path: os.lstat(path).st_ino for at, dirs, files in os.walk(top) for path in [at] + [f"{at}/{name}" for name in dirs + files]}


def birth(path: str) -> bytes:
    """Return stx_btime of statx(2)."""
    result = ctypes.create_string_buffer(256)
    assert ctypes.CDLL(None).statx(-100, path.encode(), 0x100, 0x800, result) == 0  # AT_FDCWD, AT_SYMLINK_NOFOLLOW, STATX_BTIME
    return result.raw[80:92]


def write(path: str, size: int = 1) -> None:
    with open(path, "wb") as f:
        f.write(path.encode() * size)


def change_tree(top: str, step: int) -> None:
    """Create files of each type. Later steps reuse their names and numbers, which a node with cached files must sort out."""
    os.makedirs(f"{top}/{step}/below")
    for name in "gap", "a", "b", "linked":
        write(f"{top}/{step}/{name}")
    write(f"{top}/{step}/large", 100_000)
    os.remove(f"{top}/{step}/gap")
    os.link(f"{top}/{step}/linked", f"{top}/{step}/below/link")
    os.symlink("a", f"{top}/{step}/symlink")
    os.mkfifo(f"{top}/{step}/fifo")
    if step > 0:
        old = f"{top}/{step - 1}"
        os.rename(f"{old}/below", f"{top}/{step}/moved")
        os.mkdir(f"{old}/below")
        os.remove(f"{old}/a")
        write(f"{old}/new")
        os.rename(f"{old}/new", f"{old}/b")
        write(f"{old}/a")


def hold_locks(place: str) -> None:
    fcntl.flock(os.open(f"{place}/flock", os.O_CREAT | os.O_RDWR), fcntl.LOCK_EX)
    fcntl.lockf(os.open(f"{place}/posix", os.O_CREAT | os.O_RDWR), fcntl.LOCK_EX)
    fcntl.fcntl(os.open(f"{place}/ofd", os.O_CREAT | os.O_RDWR), fcntl.F_OFD_SETLK, struct.pack("hhqqi4x", fcntl.F_WRLCK, 0, 0, 0, 0))


def check_locks() -> None:
    """Try to take each lock from another process."""
    if child := os.fork():
        os.waitpid(child, 0)
        return
    for place in PLACES:
        for name, take in ("flock", fcntl.flock), ("posix", fcntl.lockf), ("ofd", fcntl.lockf):
            try:
                take(os.open(f"{place}/{name}", os.O_RDWR), fcntl.LOCK_EX | fcntl.LOCK_NB)
                harness.fail(f"the lock on {place}/{name} is lost")
            except (BlockingIOError, PermissionError):
                pass
    os._exit(0)


def connect(path: str, journal: str) -> sqlite3.Connection:
    db = sqlite3.connect(path, isolation_level=None, check_same_thread=False)
    db.executescript(f"pragma synchronous = off; pragma journal_mode = {journal}; create table t (n)")
    return db


def keep_writing(dbs: dict[str, sqlite3.Connection], stop: threading.Event) -> None:
    """Write during the moves, so that journals come and go between the rounds."""
    rows = 0
    while not stop.wait(0.02):
        rows += 1
        for path, db in dbs.items():
            try:
                db.execute("insert into t values (?)", (rows,))
            except sqlite3.Error as e:
                return harness.fail(f"{path}: {e}")
    for path, db in dbs.items():
        harness.equal(f"the rows of {path}", db.execute("select count(*) from t").fetchone(), (rows,))
        harness.equal(f"the integrity of {path}", db.execute("pragma integrity_check").fetchone(), ("ok",))


def main() -> None:
    pauses, with_sqlite = int(sys.argv[1]), sys.argv[2] == "sqlite"
    open(COPIED_UP, "w").close()
    paths = {f"{place}/{journal}": journal for place in PLACES for journal in JOURNALS} | {COPIED_UP: "delete"}
    dbs = {path: connect(path, journal) for path, journal in paths.items() if with_sqlite}
    busy = {f"{place}/busy": connect(f"{place}/busy", "delete") for place in PLACES if with_sqlite}
    for place in PLACES:
        hold_locks(place)
    stop = threading.Event()
    writer = threading.Thread(target=keep_writing, args=(busy, stop))
    writer.start()
    held = {}
    for step in range(pauses):
        trees = [f"{place}/tree" for place in PLACES]
        for tree in trees:
            change_tree(tree, step)
        held |= {f"{tree}/{step}/linked": os.open(f"{tree}/{step}/linked", os.O_RDONLY) for tree in trees}
        before = {path: os.stat(path).st_ino for path in [*dbs, COPIED_UP, "/disk", "/named", "/part", "/memory"]}
        for tree in trees:
            # Without the annotation, a tmpfs keeps the numbers up to that of its last database.
            before |= {} if with_sqlite and tree.startswith(("/memory", "/dev")) else inodes(tree)
        births = {path: birth(path) for path in before if not with_sqlite and path.startswith(("/disk", "/named", "/part"))}
        harness.pause()
        harness.equal(f"files with another birth time after pause {step + 1}", [p for p in births if birth(p) != births[p]], [])
        harness.equal(f"files with another inode number after pause {step + 1}", [p for p in before if os.lstat(p).st_ino != before[p]], [])
        for path, fd in held.items():
            harness.equal(f"whether the descriptor of {path} is that file", os.path.samestat(os.fstat(fd), os.stat(path)), True)
            harness.equal(f"the content of {path}", os.pread(fd, 1000, 0), path.encode())
        for tree in trees:
            with open(f"{tree}/{step}/large", "rb") as f:
                harness.equal(f"whether {f.name} is whole", f.read() == f.name.encode() * 100_000, True)
        harness.equal("the devices of the root file system", len({os.stat(p).st_dev for p in ("/", "/tmp/tree", "/tmp/flock", sys.executable)}), 1)
        check_locks()
        for path, db in dbs.items():
            try:
                db.execute("insert into t values (?)", (step,))
            except sqlite3.Error as e:
                harness.fail(f"{path}: {e}")
    stop.set()
    writer.join()


harness.run(main)
