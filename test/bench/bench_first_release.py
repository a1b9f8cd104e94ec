"""Measures the build of a first release from empty caches, beside that of the last release, and a node's share of it.

The disk space is that of the caches, the build directory and the release, sampled each second. It needs PyPI,
conda-forge and the git history, and takes about five minutes.
"""

from __future__ import annotations

import os
import resource
import shutil
import subprocess
import sys
import tempfile
from pathlib import Path

from cloudless.release import checkout, metadata
from cloudless.testing.bench import Report, sample
from cloudless.testing.last_release import LAST

HERE = metadata.this_architecture()
BUILD = "from cloudless.release import building; building.ensure_release({!r}, for_servers=False)"


def disk_mb(directory: Path) -> float:
    for _ in range(10):  # du gives up if a directory vanishes while it is inside
        if listed := subprocess.run(["du", "-sB1", directory], capture_output=True, check=False).stdout:
            return int(listed.split()[0]) / 1e6
    raise SystemExit(f"du cannot measure {directory}")


def build(home: Path, code: str) -> tuple[float, float]:
    """Runs the code with the sources in `home/source`. Returns its CPU seconds, and the most MB that `home` had."""
    environment = {**os.environ, "PYTHONPATH": f"{home}/source", "XDG_CACHE_HOME": f"{home}/cache"}
    environment["CLOUDLESS_RELEASE_KEY"] = f"{home}/key.json"
    peak_mb = 0.0
    with subprocess.Popen([sys.executable, "-c", code], cwd=home / "source", env=environment) as process:
        while True:
            peak_mb = max(peak_mb, disk_mb(home))
            before = resource.getrusage(resource.RUSAGE_CHILDREN)  # after `du`, which does not count
            try:
                assert process.wait(1) == 0
            except subprocess.TimeoutExpired:
                continue
            after = resource.getrusage(resource.RUSAGE_CHILDREN)
            return sum(after[:2]) - sum(before[:2]), max(peak_mb, disk_mb(home))


def node_mb(release: Path, architecture: str) -> tuple[float, float]:
    """What a node downloads and installs."""
    signed = metadata.load(release)
    with (release / signed.bundle(architecture).name).open("rb") as file, tempfile.TemporaryDirectory() as tree:
        data = file.read(signed.parts(architecture)[0].size_bytes)
        subprocess.run(["tar", "-xz", "-C", tree], input=data, check=True)
        return len(data) / 1e6, disk_mb(Path(tree))


def main() -> None:
    report = Report("first_release", f"The first release, as ratios to version {LAST.version}'s for {HERE}")

    def row(what: str, value: float, base: float, unit: str, bar: float = 0) -> None:
        met = value <= bar * base
        report.row(what, sample([value], unit), base=sample([base], unit), bar=f"{bar} x" if bar else "", met=met)

    with tempfile.TemporaryDirectory() as directory:
        old, new = Path(directory, "old"), Path(directory, "new")
        (old / "source").mkdir(parents=True)
        LAST.extract(old / "source")
        sources_mb = disk_mb(old)
        old_cpu_s, old_mb = build(old, BUILD.format([HERE]))
        old_mb -= sources_mb
        old_node = node_mb(old / "source/dist/latest", HERE)
        shutil.rmtree(old)
        for name, path in checkout.package_files().items():  # as a wheel installs them
            (new / "source" / name).parent.mkdir(parents=True, exist_ok=True)
            shutil.copy(path, new / "source" / name)
        sources_mb = disk_mb(new)
        cpu_s, mb = build(new, BUILD.format([HERE]))
        row(f"CPU for {HERE}", cpu_s, old_cpu_s, "s", 1.1)
        row(f"Disk for {HERE}", mb - sources_mb, old_mb, "MB", 1.1)
        more_cpu_s, mb = build(new, BUILD.format(metadata.ARCHITECTURES))
        row("CPU for both architectures", cpu_s + more_cpu_s, old_cpu_s, "s")
        row("Disk for both architectures", mb - sources_mb, old_mb, "MB")
        for architecture in metadata.ARCHITECTURES:
            figures = node_mb(new / "cache/cloudless/release/dist/latest", architecture)
            for what, value, base in zip(("downloads", "installs"), figures, old_node, strict=True):
                row(f"A node with {architecture} {what}", value, base, "MB", 1.1 if architecture == HERE else 0)
    report.write()


if __name__ == "__main__":
    main()
