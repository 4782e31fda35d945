"""Checks that subPath mounts keep their files. /VOLUME-NAME shows /VOLUME/NAME. With an argument, it only creates the files."""

import os
import sys
from pathlib import Path

import harness

VOLUMES = [Path("/disk"), Path("/memory")]


def create() -> None:
    for volume in VOLUMES:
        for name in "replaced", "deleted", "renamed":
            (volume / name).write_text("old")
            (volume / name).chmod(0o640)
            os.chown(volume / name, 7, 8)


def seen(volume: Path) -> dict[str, object]:
    values: dict[str, object] = {"the names": sorted(os.listdir(volume)), "the new file": (volume / "replaced").read_text()}
    for name in "replaced", "deleted", "renamed":
        path = Path(f"{volume}-{name}")
        st = path.stat()
        values[name] = path.is_file() and path.read_text(), st.st_mode, st.st_uid, st.st_gid, st.st_nlink, st.st_mtime_ns
    for mount, other in ("renamed", "/below/file"), ("directory", "/below"), ("again", "-replaced"):
        values[f"whether {mount} is {other}"] = os.path.samefile(f"{volume}-{mount}", f"{volume}{other}")
    values["the links of the removed directory"] = os.stat(f"{volume}-removed").st_nlink
    return values


def main() -> None:
    held = {volume: os.open(f"{volume}-replaced", os.O_WRONLY | os.O_APPEND) for volume in VOLUMES}
    for volume in VOLUMES:
        (volume / "draft").write_text("new")
        (volume / "draft").rename(volume / "replaced")
        (volume / "deleted").unlink()
        (volume / "removed").rmdir()
        (volume / "directory").rename(volume / "below")
        (volume / "renamed").rename(volume / "below/file")
    for step in 1, 2:
        before = {volume: seen(volume) for volume in VOLUMES}
        harness.pause()
        for volume in VOLUMES:
            for what, value in seen(volume).items():
                harness.equal(f"{volume}: {what} after pause {step}", value, before[volume][what])
            os.write(held[volume], b"+")
            harness.equal(f"{volume}: what the descriptor wrote", Path(f"{volume}-again").read_text(), "old" + "+" * step)
    os.truncate("/disk-deleted", 17 << 20)
    harness.pause()
    harness.pause()
    harness.equal("the mount after the accepted move", Path("/disk-deleted").read_text(), "")
    harness.equal("another mount after the accepted move", Path("/memory-deleted").read_text(), "old")


if sys.argv[1:]:
    create()
else:
    harness.run(main)
