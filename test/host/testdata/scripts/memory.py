"""Checks that a process keeps its PID and its memory over two pauses."""

import hashlib
import os

import harness


def main() -> None:
    pid, data = os.getpid(), os.urandom(1 << 20)
    digest = hashlib.sha256(data).hexdigest()
    for _ in range(2):
        harness.pause()
        harness.equal("the PID", os.getpid(), pid)
        harness.equal("the memory's digest", hashlib.sha256(data).hexdigest(), digest)


harness.run(main)
