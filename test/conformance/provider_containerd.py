"""ContainerdRuntime under the conformance suite, against a private containerd.

The provider `containerd` runs the selected series. CONTAINERD_CONFORMANCE lists further ones, such as "1.6 1.7".
"""

import asyncio
import dataclasses
import os

from cloudless.agent.runtime.containerd.runtime import ContainerdRuntime
from cloudless.aio.clock import SystemClock
from cloudless.core.spec import Container
from cloudless.dev import containerd
from cloudless.testing.containers import runtime_provider as programs
from cloudless.testing.fixtures.containerd import BOX, ContainerdMachine


class Device(programs.ShellDevice):
    """The machine's only agent, with its own data directory and the image already imported."""

    def __init__(self, machine, place):
        self._machine = machine
        self._place = place
        self.cgroup = place.config.cgroup_prefix

    async def open(self):
        runtime = ContainerdRuntime(self._place.config, data_dir=self._place.data_dir, clock=SystemClock())
        await runtime.start()
        return runtime

    async def close(self):
        runtime = await self.open()
        try:
            await asyncio.gather(*(runtime.remove_sandbox(view.replica_id) for view in await runtime.list()))
        finally:
            await runtime.close()
        assert self.leftovers() == []

    def leftovers(self):
        return self._place.replica_leftovers()

    def container(self, name, program, *, limits=programs.NO_LIMITS, ports=(), env=()):
        return Container(
            name=name,
            image=BOX,
            command=self.command(program),
            resources=programs.limited(limits),
            ports=ports,
            env=env,
        )

    def image_archive(self, reference):
        return self._machine.box_archive


class Provider(programs.RuntimeProvider):
    runtime_name = "containerd"
    capabilities = programs.CAPABILITIES

    def __init__(self, name, series):
        self.name = name
        self._series = series

    def missing(self):
        return containerd.missing(self._series)

    async def begin(self, directory):
        self._machine = ContainerdMachine(directory, series=self._series)
        self._machine.start()
        self._place = self._machine.agent(directory / "agent")
        runtime = await Device(self._machine, self._place).open()
        await runtime.import_image(self._machine.box_archive)
        info, _ = await runtime.describe()
        await runtime.close()
        assert not self._series or info.version.startswith(f"{self._series}."), info

    async def end(self):
        try:
            await self._place.purge()
            assert self._place.leftovers() == []
        finally:
            self._machine.stop()

    async def device(self, directory):
        return Device(self._machine, dataclasses.replace(self._place, data_dir=directory / "agent"))


_SELECTED = containerd.selected_series()
_FURTHER = [series for series in os.environ.get("CONTAINERD_CONFORMANCE", "").split() if series != _SELECTED]
PROVIDERS = (Provider("containerd", _SELECTED), *(Provider(f"containerd-{series}", series) for series in _FURTHER))
