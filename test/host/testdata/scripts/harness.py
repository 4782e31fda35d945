"""The pod's side of a test in script_root_test.go.

A script prepares some state, calls pause() while the test moves the pod, and then checks that state:

    def main() -> None:
        before = os.getpid()
        harness.pause()
        harness.equal("the PID", os.getpid(), before)

    harness.run(main)
"""

import os
import select
import traceback
from collections.abc import Callable

_POLL_SECONDS = float(os.environ.get("POLL_SECONDS", "0.05"))  # an emulated CPU needs a longer rest
_pauses = 0


def _say(line: str) -> None:
    os.write(1, f"{line}\n".encode())  # unbuffered, so that forked children can report too


def pause() -> None:
    """Wait until the test has done its next step, such as a move."""
    global _pauses
    _pauses += 1
    _say(f"PAUSED {_pauses}")
    while not os.path.exists(f"/dev/shm/resume-{_pauses}"):
        select.select([], [], [], _POLL_SECONDS)


def fail(problem: str) -> None:
    """Fail the test, and continue."""
    _say(f"FAILED {problem}")


def equal(what: str, got: object, want: object) -> None:
    if got != want:
        fail(f"{what}: got {got!r:.500}, want {want!r:.500}")


def run(main: Callable[[], None]) -> None:
    """Run a script, and then keep its container running until the test removes the pod."""
    try:
        main()
    except Exception:
        fail(traceback.format_exc())
    _say("FINISHED")
    while True:
        select.select([], [], [], 3600)
