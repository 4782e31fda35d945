"""Checks that what the runtime set up for a container stays: /dev, masks, OOM scores, sysctls and a passed startup probe."""

import ctypes
import os
import select
import socket
import stat
import subprocess
import sys
from pathlib import Path

import harness


def await_liveness_probe() -> None:
    """Wait for the next liveness probe. It runs only once the agent takes the container to have started."""
    Path("/dev/alive").unlink(missing_ok=True)
    while not os.path.exists("/dev/alive"):
        select.select([], [], [], 0.05)


def as_root() -> None:
    log = socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM)
    log.bind("/dev/log")
    os.mkfifo("/dev/fifo")
    note = os.open("/dev/note", os.O_CREAT | os.O_RDWR)
    os.write(note, b"kept")
    child = subprocess.Popen([sys.executable, "-S", "-c", "import signal; signal.pause()"])
    Path(f"/proc/{child.pid}/oom_score_adj").write_text("500")
    await_liveness_probe()
    for _ in range(4):
        harness.pause()
        await_liveness_probe()
        harness.equal("runs of the startup probe", Path("/dev/started").read_text(), "x")
        with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as client:
            client.sendto(b"line", "/dev/log")
        harness.equal("/dev/log", log.recv(10), b"line")
        harness.equal("/dev/note", (os.pread(note, 10, 0), Path("/dev/note").read_bytes()), (b"kept", b"kept"))
        kinds = [stat.S_IFMT(os.stat(f"/dev/{name}").st_mode) for name in ("fifo", "null")]
        harness.equal("file types in /dev", kinds, [stat.S_IFIFO, stat.S_IFCHR])
        harness.equal("the root is read-only", os.statvfs("/").f_flag & os.ST_RDONLY, os.ST_RDONLY)
        os.close(ctypes.CDLL(None).mq_open(b"/queue", os.O_CREAT | os.O_RDWR, 0o600, None))
        harness.equal("/dev/mqueue", os.listdir("/dev/mqueue"), ["queue"])
        os.unlink("/dev/mqueue/queue")
        harness.equal("masked paths", (os.listdir("/sys/firmware"), Path("/proc/interrupts").read_text()), ([], ""))
        scores = [int(Path(f"/proc/{pid}/oom_score_adj").read_text()) for pid in (os.getpid(), child.pid)]
        harness.equal("OOM scores", scores, [1000, 500])


def as_user() -> None:
    with socket.create_server(("", 80)):
        for _ in range(4):
            harness.pause()
            socket.create_server(("", 81)).close()


harness.run(as_root if os.getuid() == 0 else as_user)
