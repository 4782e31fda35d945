"""Records all that a program can read about itself before and after each of two moves, and fails on any difference.

The environment variable MAY_CHANGE lists the exceptions, from may-change.txt. Each is a pattern for the end of a value's name.
"""

import fnmatch
import os
import pickle
import signal
from concurrent.futures import ThreadPoolExecutor

import harness
import probe_read as read
import probe_setup as setup
from probe_linux import GETVAL, call


class Child:
    """A process that reads its own state on request."""

    def __init__(self, objects: setup.Objects) -> None:
        (requests, self._ask), (answers, answer) = os.pipe(), os.pipe()
        self.pid = os.fork()
        if self.pid == 0:
            try:
                setup.child(objects)
                with open(answer, "wb") as out:
                    while os.read(requests, 1):
                        pickle.dump([*read.thread(), *read.process()], out)
                        out.flush()
            except Exception as e:
                harness.fail(f"in the child: {e!r}")
            os._exit(1)
        os.close(answer)
        self._answers = open(answers, "rb")

    def values(self) -> read.Values:
        os.write(self._ask, b"?")
        return pickle.load(self._answers)


def idle_child(stop: signal.Signals, state: int) -> int:
    """Start a process, stop or kill it, and leave its status uncollected."""
    pid = os.fork()
    if pid == 0:
        os.kill(os.getpid(), stop)
        os._exit(1)
    os.waitid(os.P_PID, pid, state | os.WNOWAIT)
    return pid


def matches(name: str, pattern: str) -> bool:
    return fnmatch.fnmatchcase(f".{name}", f"*.{pattern}")


def compare(before: dict[str, object], after: dict[str, object], may_change: list[str]) -> None:
    for name in sorted(before | after):
        old, new = before.get(name, "absent"), after.get(name, "absent")
        grown = isinstance(old, read.Counter) and isinstance(new, read.Counter) and new > old
        if new != old and not grown and not any(matches(name, pattern) for pattern in may_change):
            harness.equal(name, new, old)


def main() -> None:
    objects = setup.process()
    child = Child(objects)
    stopped, zombie = idle_child(signal.SIGSTOP, os.WSTOPPED), idle_child(signal.SIGKILL, os.WEXITED)
    threads = [ThreadPoolExecutor(1), ThreadPoolExecutor(1)]
    for n, thread in enumerate(threads, 1):
        thread.submit(setup.thread, n).result()
    setup.thread(0)
    os.waitpid(idle_child(signal.SIGKILL, os.WEXITED), 0)  # the last PID is now one that no process has

    def record() -> dict[str, object]:
        values = dict(read.within("child", child.values()))
        values |= read.within("main", [*read.thread(), *read.process()])
        for n, thread in enumerate(threads, 1):
            values |= read.within(f"thread-{n}", thread.submit(list, read.thread()).result())
        values |= read.within("stopped", read.task(f"/proc/{stopped}"))
        for name, pid in ("stopped", stopped), ("zombie", zombie):
            status = os.waitid(os.P_PID, pid, os.WSTOPPED | os.WEXITED | os.WNOWAIT | os.WNOHANG)
            values[f"{name}.waitid"] = status and (status.si_code, status.si_status)
            values[f"{name}.si_uid"] = status and status.si_uid
        return values | dict(read.objects(objects)) | dict(read.container())

    may_change = os.environ["MAY_CHANGE"].split()
    harness.pause()  # until the other container has made its changes to the namespaces that both share
    before = record()
    for pattern in may_change:
        if not any(matches(name, pattern) for name in before):
            harness.fail(f"may-change.txt lists {pattern}, which the probe does not read")
    for _ in range(2):
        harness.pause()
        after = record()
        compare(before, after, may_change)
        before = after

    # The kernel does not show SEM_UNDO adjustments, but applies them when a process exits.
    os.kill(child.pid, signal.SIGKILL)
    os.waitpid(child.pid, 0)
    compare({"SEM_UNDO": [5, 1]}, {"SEM_UNDO": [call("semctl", objects.semaphores, n, GETVAL) for n in range(2)]}, may_change)


harness.run(main)
