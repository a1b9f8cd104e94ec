"""Snapshots of volumes with 5,000 and 500,000 small files: the pause of writes, and the time beside restic.

The agent's worker process takes each snapshot, into an S3 server in this process. restic writes to a local directory.
For the pause, a program appends to one file and replaces another 50 times a second. It needs 6 GiB of disk space.
"""

from __future__ import annotations

import argparse
import asyncio
import contextlib
import os
import shutil
import subprocess
import sys
import tempfile
import time
from pathlib import Path

from cloudless.agent.snapshots import launcher
from cloudless.backups.repository.progress import Progress
from cloudless.core.storage.volume_tasks import CaptureTask, SnapshotRef, VolumeTask
from cloudless.s3.endpoint import S3Location
from cloudless.testing.bench import Report, Sample, sample
from cloudless.testing.fakes import s3
from cloudless.testing.storage.snapshot_volumes import KEY, new_volume, volume_store

PER_DIRECTORY = 100
PAUSE_RATIO_MAX, TIME_RATIO_MAX, CHANGED_RATIO_MAX = 2.0, 1.0, 2.0
WRITER = """
import os, time
with open("log", "ab", buffering=0) as log:
    while True:
        log.write(b"x" * 200)
        with open("state.new", "wb") as state:
            state.write(os.urandom(200))
        os.replace("state.new", "state")
        time.sleep(0.02)
"""


class Volume:
    def __init__(self, data: Path, location: S3Location, files: int) -> None:
        self.data, self._location, self._parent, self._number = data, location, None, 0
        for number in range(files):
            directory = data / f"{number // PER_DIRECTORY**2}/{number // PER_DIRECTORY}"
            if number % PER_DIRECTORY == 0:
                directory.mkdir(parents=True)
            (directory / f"{number}.jpg").write_bytes(os.urandom(300))

    def snapshot(self) -> tuple[float, int]:
        """Its seconds, and its pause."""
        self._number, progress, began_s = self._number + 1, Progress(), time.monotonic()
        task = VolumeTask(capture=CaptureTask(self._number, self._parent, max_pause_ms=300_000))
        asyncio.run(launcher.run_worker(task, self._location, KEY, self.data.parent, progress))
        self._parent = SnapshotRef(self._number, progress.root)
        return time.monotonic() - began_s, progress.pause_ms

    def snapshot_in_use(self) -> tuple[float, int]:
        with subprocess.Popen([sys.executable, "-c", WRITER], cwd=self.data) as writer:
            try:
                time.sleep(0.5)
                return self.snapshot()
            finally:
                writer.kill()


def restic(directory: Path, *words: str | Path) -> float:
    environment = {"RESTIC_PASSWORD": "bench", "RESTIC_CACHE_DIR": str(directory / "cache"), "PATH": os.environ["PATH"]}
    began_s = time.monotonic()
    subprocess.run(["restic", "-q", "-r", directory / "restic", *words], env=environment, check=True)
    return time.monotonic() - began_s


def measure(directory: Path, files: int, turns: int) -> Report:
    report, counts = (
        Report("many_files", f"snapshots of {files // 100:,} and {files:,} small files"),
        (files // 100, files),
    )
    with volume_store(directory) as store, contextlib.ExitStack() as stack:
        volumes = []
        for count in counts:
            location = stack.enter_context(s3.served(s3.MemoryObjects(), page=1000))
            volumes.append(Volume(new_volume(store, f"v{count}", 2**30 + count * 6000), location, count))
            volumes[-1].snapshot()
        unchanged = _beside_restic(report, directory, volumes[-1], turns)
        taken = [[each.snapshot_in_use() for each in volumes] for _ in range(turns)]
        print(taken, file=sys.stderr)
        few, many = (sample([turn[at][1] for turn in taken]) for at in (0, 1))
        report.row(f"{counts[0]:,} files: pause", few)
        report.row(
            f"{files:,} files: pause", many, base=few, bar="at most 2", met=many.median <= PAUSE_RATIO_MAX * few.median
        )
        changed = sample([turn[1][0] for turn in taken], "s")
        met = changed.median <= CHANGED_RATIO_MAX * unchanged.median
        report.row(f"{files:,} files: snapshot with two changes", changed, base=unchanged, bar="at most 2", met=met)
    return report


def _beside_restic(report: Report, directory: Path, volume: Volume, turns: int) -> Sample:
    """Returns the times of the unchanged snapshots."""
    restic(directory, "init")
    restic(directory, "backup", volume.data)
    volume.snapshot()  # restic has changed the access times
    times = [(restic(directory, "backup", volume.data), volume.snapshot()[0]) for _ in range(turns)]
    theirs, ours = (sample(each, "s") for each in zip(*times, strict=True))
    report.row("unchanged: restic", theirs)
    met = ours.median <= TIME_RATIO_MAX * theirs.median
    report.row("unchanged: snapshot", ours, base=theirs, bar="at most 1.0", met=met)
    return ours


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--files", type=int, default=500_000)
    parser.add_argument("--turns", type=int, default=5)
    asked = parser.parse_args()
    if not shutil.which("restic"):
        sys.exit("this benchmark needs restic")
    with tempfile.TemporaryDirectory(dir="/var/tmp") as scratch:  # /tmp may be in memory
        measure(Path(scratch), asked.files, asked.turns).write()


if __name__ == "__main__":
    main()
