"""Measures pulling and unpacking an 80 MB image. The runtime alternates with `ctr images pull`, using the same registry
(Debian's docker-registry, on loopback) and containerd."""

from __future__ import annotations

import asyncio
import random
import resource
import subprocess
import sys
import tempfile
import time
from pathlib import Path

import structlog

from cloudless.agent.runtime.containerd.runtime import ContainerdRuntime
from cloudless.aio.clock import SystemClock
from cloudless.config import RegistriesConfig
from cloudless.dev import containerd
from cloudless.testing.bench import Report, sample
from cloudless.testing.fixtures.containerd import ContainerdMachine
from cloudless.testing.fixtures.registry import (
    DebianRegistry,
    RemoteImage,
    make_image,
    make_layer,
    running,
    shell_layer,
)

ROUNDS = 7
LAYERS = (40, 20, 12, 8)  # MiB, incompressible
BAR = 1.2


def image_of_80_mb() -> RemoteImage:
    made = random.Random(80)
    layers = [make_layer({f"data/{n}": made.randbytes(size * 2**20)}) for n, size in enumerate(LAYERS)]
    return make_image([shell_layer(), *layers])


class Ctr:
    def __init__(self, address: str) -> None:
        self._base = ["ctr", "--address", address, "--namespace", "bench-ctr"]

    def pull(self, name: str) -> float:
        """Pulls the image and removes it again. Returns the duration of the pull in milliseconds."""
        began = time.perf_counter()
        self._call("images", "pull", "--plain-http", name)
        took = (time.perf_counter() - began) * 1000
        self._call("images", "remove", "--sync", name)
        return took

    def _call(self, *arguments: str) -> None:
        subprocess.run([*self._base, *arguments], check=True, capture_output=True)

    def close(self) -> None:
        subprocess.run([*self._base[:3], "namespace", "remove", "bench-ctr"], check=True, capture_output=True)


async def ours(runtime: ContainerdRuntime, name: str) -> float:
    began = time.perf_counter()
    await runtime.pull_image(name, tell=lambda _reason, _message: None)
    took = (time.perf_counter() - began) * 1000
    [removed] = await runtime.prune_images(frozenset(), unused_for_ms=0)
    assert removed.reference == name
    return took


async def measure(directory: Path) -> Report:
    report = Report("pull", "Pulling and unpacking 80 MB in 5 layers, in turns")
    machine = ContainerdMachine(directory)
    machine.start()
    try:
        with running(DebianRegistry(directory / "registry")) as registry:
            name = registry.push("bench/large", "1", image_of_80_mb())
            place = machine.agent(directory / "agent")
            plain = RegistriesConfig(insecure=(f"http://{registry.address}",))
            runtime = ContainerdRuntime(place.config, data_dir=place.data_dir, clock=SystemClock(), registries=plain)
            await runtime.start()
            ctr = Ctr(place.config.containerd_address)
            mine, theirs = [], []
            for turn in range(ROUNDS + 1):
                pair = await ours(runtime, name), await asyncio.to_thread(ctr.pull, name)
                if turn:  # the first turn only warms the page cache
                    mine.append(pair[0])
                    theirs.append(pair[1])
            ctr.close()
            await runtime.close()
            await place.purge()
    finally:
        machine.stop()
    base = sample(theirs)
    value = sample(mine)
    report.row("ctr images pull", base)
    met = value.median <= BAR * base.median
    report.row("cloudless agent", value, base=base, bar=f"at most {BAR} x ctr", met=met)
    mib = resource.getrusage(resource.RUSAGE_SELF).ru_maxrss / 1024
    print(f"largest resident size of this process, image building included: {mib:.0f} MiB", file=sys.stderr)
    return report


def main() -> None:
    if reason := containerd.missing():
        sys.exit(f"this benchmark needs containers: {reason}")
    structlog.configure(logger_factory=structlog.PrintLoggerFactory(sys.stderr))
    with tempfile.TemporaryDirectory(prefix="bench-pull-") as scratch:
        report = asyncio.run(measure(Path(scratch)))
    report.write()


if __name__ == "__main__":
    main()
