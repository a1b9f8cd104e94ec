"""ProcessRuntime under the conformance suite, with all of this machine's features and without writable cgroups."""

import functools
import uuid
from pathlib import Path

from cloudless.agent.runtime.process import findings
from cloudless.agent.runtime.process.cgroups import Cgroups
from cloudless.agent.runtime.process.runtime import ProcessRuntime
from cloudless.aio.clock import SystemClock
from cloudless.core.spec import Container
from cloudless.dev.processes import with_arguments
from cloudless.testing.containers import runtime_provider as programs


class Device(programs.ShellDevice):
    shell = ("/bin/busybox", "sh", "-c")

    def __init__(self, directory, root):
        self._root = root
        self._directory = directory / "process"
        self._prefix = self.cgroup = f"cloudless-test-{uuid.uuid4().hex[:8]}"

    async def open(self):
        runtime = ProcessRuntime(self._directory, clock=SystemClock(), cgroup_prefix=self._prefix, root=self._root)
        await runtime.start()
        return runtime

    async def close(self):
        runtime = await self.open()
        await runtime.purge()
        assert self.leftovers() == []
        # the top level of each hierarchy only, because other tests create cgroups below it
        mounted = Path("/sys/fs/cgroup")
        assert [*mounted.glob(self._prefix), *mounted.glob(f"*/{self._prefix}")] == []

    def leftovers(self):
        groups = Cgroups.prepare(self._prefix, root=self._root)
        found = groups.existing()
        if not found:
            groups.remove_parents()
        if self._directory.exists():
            found += [str(path) for path in self._directory.iterdir()]
        running = with_arguments(lambda words: any(str(self._directory) in word for word in words))
        return found + [f"process {each.pid}" for each in running]

    def container(self, name, program, *, limits=programs.NO_LIMITS, ports=(), env=()):
        return Container(
            name=name, process=self.command(program), resources=programs.limited(limits), ports=ports, env=env
        )


class Provider(programs.RuntimeProvider):
    name = "process"

    @functools.cached_property
    def capabilities(self):
        found = {"real-processes", "network"}
        if findings.run()["seccomp"].available:
            found.add("seccomp")
        # All workers collect at the same time: with one name, each would remove the cgroup that another is probing.
        groups = Cgroups.prepare(f"cloudless-test-collect-{uuid.uuid4().hex[:8]}")
        groups.remove_parents()
        found |= {f"{name}-limit" for name in ("cpu", "memory", "pids") if name in groups.parents}
        return frozenset(found)

    def missing(self):
        return "" if Path("/bin/busybox").exists() else "busybox-static is not installed"

    async def device(self, directory):
        return Device(directory, Path("/"))


class BareProvider(Provider):
    name = "process-without-cgroups"
    runtime_name = "process"

    @functools.cached_property
    def capabilities(self):
        return super().capabilities - {"cpu-limit", "memory-limit", "pids-limit"}

    async def device(self, directory):
        return Device(directory, directory / "no-proc-mounts-here")


PROVIDERS = (Provider(), BareProvider())
