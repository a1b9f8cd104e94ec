"""WebAssembly modules pulled from a real registry (Debian's docker-registry), and run by the real engine."""

import asyncio
import dataclasses
import uuid

import pytest
import pytest_asyncio
import wasmtime

from cloudless.agent.images.registries import registry as client
from cloudless.agent.runtime.process.cgroups import Cgroups
from cloudless.agent.runtime.router import RouterRuntime
from cloudless.agent.runtime.wasm.runtime import WasmRuntime
from cloudless.agent.runtime_api import Sandbox
from cloudless.aio.clock import SystemClock
from cloudless.config import RegistriesConfig
from cloudless.core.model import SignatureDemand
from cloudless.core.spec import Container, ImagePullPolicy, WorkloadSpec
from cloudless.errors import CloudlessError, FailedPrecondition
from cloudless.testing.containers.exits import exited_container
from cloudless.testing.fixtures.registry import (
    CuttingProxy,
    DebianRegistry,
    make_image,
    make_layer,
    make_module,
    running,
)
from cloudless.testing.images.signing import ImageSigner, signature_tag, signatures_image
from cloudless.testing.waiting import eventually

pytestmark = pytest.mark.xdist_group("module-pulls")

# Exits with the status compiled into it. `padding` sets its size.
PROGRAM = """(module (import "wasi_snapshot_preview1" "proc_exit" (func $exit (param i32)))
  (memory (export "memory") 200) (data (i32.const 0) "{padding}")
  (func (export "_start") (call $exit (i32.const {code}))))"""


def program(code, *, padding=0):
    return bytes(wasmtime.wat2wasm(PROGRAM.format(code=code, padding="x" * padding)))


@pytest.fixture(scope="module")
def registry(tmp_path_factory):
    with running(DebianRegistry(tmp_path_factory.mktemp("registry"))) as registry:
        yield registry


@pytest.fixture(autouse=True)
def hurried(monkeypatch):
    monkeypatch.setattr(client, "_DELAY_S", 0.1)


class Device:
    def __init__(self, directory):
        self.directory = directory
        self.prefix = f"cloudless-modules-{uuid.uuid4().hex[:8]}"
        self.runtime = None
        self.told = []

    async def open(self, *plain, **settings):
        """Restarts the agent. `plain` lists the registries without TLS."""
        if self.runtime is not None:
            await self.runtime.close()
        config = dataclasses.replace(RegistriesConfig(), insecure=tuple(f"http://{host}" for host in plain), **settings)
        self.runtime = WasmRuntime(self.directory, clock=SystemClock(), cgroup_prefix=self.prefix, registries=config)
        await self.runtime.start()

    def tell(self, reason, message):
        self.told.append((reason, message))

    async def run(self, module, *, policy=None, keys=(), attempt=0):
        """Pulls the module as for a replica, runs it, and returns its exit status."""
        container = Container(name="main", module=module, image_pull_policy=policy)
        demands = (SignatureDemand(module, tuple(keys), "policy signed, rule ours"),) if keys else ()
        sandbox = Sandbox("r1", "default", "mod", 1, WorkloadSpec(containers=(container,)), demands)
        await self.runtime.prepare_image(sandbox, container, tell=self.tell)
        await self.runtime.ensure_sandbox(sandbox)
        await self.runtime.start_container(sandbox, container, attempt=attempt)
        return (await exited_container(self.runtime, sandbox.replica_id)).exit_code

    async def once(self, module, **how):
        code = await self.run(module, **how)
        await self.runtime.remove_sandbox("r1")
        return code


@pytest_asyncio.fixture
async def device(tmp_path):
    device = Device(tmp_path / "wasm")
    yield device
    await device.open()
    await device.runtime.purge()
    Cgroups.prepare(device.prefix).remove_parents()


async def refusal(work):
    with pytest.raises(CloudlessError) as refused:
        await work
    return refused.value


async def test_a_pulled_module_runs_and_stays_available_without_its_registry(device, tmp_path):
    registry = DebianRegistry(tmp_path / "registry")
    with running(registry):
        artifact = make_module(program(3))
        name = registry.push("team/hello", "1", artifact)
        await device.open(registry.address)
        assert await device.once(name) == 3
        [found] = await device.runtime.images()
        assert (found.reference, found.digest) == (name, artifact.digest)
        moving = registry.push("team/hello", "latest", make_module(program(4)))
        assert await device.once(moving) == 4
        registry.push("team/hello", "latest", make_module(program(5)))
        assert await device.once(moving, policy=ImagePullPolicy.IF_NOT_PRESENT) == 4
        # the policy is Always, because the tag is mutable
        assert await device.once(moving.removesuffix(":latest")) == 5
        assert (await refusal(device.once(f"{registry.address}/team/none:1"))).reason == "ImageNotFound"
    await device.open(registry.address)
    assert await device.once(name) == 3
    assert await device.once(moving) == 5
    assert (await refusal(device.once(f"{registry.address}/team/new:1"))).reason == "RegistryUnavailable"

    kept = frozenset({moving.removesuffix(":latest")})
    [removed] = await device.runtime.prune_images(kept, unused_for_ms=0)
    assert removed.reference == name
    assert (await refusal(device.once(name, policy=ImagePullPolicy.NEVER))).reason == "ImageMissing"
    assert await device.once(moving) == 5


async def test_newest_of_an_imported_and_a_pulled_module_wins_under_any_spelling(device, registry, tmp_path):
    await device.open(registry.address)
    name = registry.push("team/spelled", "latest", make_module(program(2)))
    short, file = name.removesuffix(":latest"), tmp_path / "imported.wasm"
    file.write_bytes(program(1))
    await device.runtime.import_image(file, reference=short)
    assert await device.once(short) == 2  # the policy is Always, because the tag is mutable
    file.write_bytes(program(3))
    await device.runtime.import_image(file, reference=name)
    assert await device.once(short, policy=ImagePullPolicy.NEVER) == 3


async def test_only_a_signed_module_starts(device, tmp_path):
    ours, data = ImageSigner(), program(6)
    artifact = make_module(data)
    registry = DebianRegistry(tmp_path / "registry")
    with running(registry):
        name = registry.push("team/signed", "1", artifact)
        await device.open(registry.address)
        assert (await refusal(device.once(name, keys=[ours.public_pem]))).reason == "SignatureMissing"
        assert await device.runtime.images() == []
        assert await device.run(name) == 6
        assert await device.run(name, keys=[ours.public_pem], attempt=1) == 6  # it ran before the policy
        await device.runtime.remove_sandbox("r1")
        statement = ours.statement(f"{registry.address}/team/signed", artifact.digest)
        registry.push("team/signed", signature_tag(artifact.digest), signatures_image([statement]))
        assert await device.once(name, keys=[ours.public_pem]) == 6
    await device.open(registry.address)
    assert await device.once(name, keys=[ours.public_pem]) == 6
    file = tmp_path / "hello.wasm"
    file.write_bytes(data)
    await device.runtime.import_image(file, reference="hello:1")
    refused = await refusal(device.once("hello:1", keys=[ours.public_pem]))
    assert refused.reason == "SignatureMissing"
    assert "imported from a file" in refused.message
    assert await device.once("hello:1") == 6


async def test_images_with_a_module_and_non_module_images(device, registry):
    await device.open(registry.address)
    layer = make_layer({"app.wasm": program(7), "README": b"x"})
    image = make_image([layer], architecture="wasm")
    name = registry.push_index("team/image", "1", {"linux/amd64": make_image([layer]), "wasi/wasm": image})
    assert await device.once(name) == 7
    for stated in (True, False):  # whatever precedes it in the index
        other = make_image([], architecture="wasm")
        several = {"linux/amd64": make_image([layer]), "wasip1/wasm": other, "wasi/wasm": image}
        name = registry.push_index("team/several", "1", several, stated=stated)
        assert await device.once(name) == 7
    wrong = {
        "linux": (make_image([layer]), "an image for"),
        "two": (make_image([layer, make_layer({"b": b""})], architecture="wasm"), "one layer, not 2"),
        "both": (make_image([make_layer({"a.wasm": b"", "b.wasm": b""})], architecture="wasm"), "has 2 files"),
        "text": (make_module(b"hello"), "no WebAssembly module"),
    }
    for tag, (content, why) in wrong.items():
        refused = await refusal(device.once(registry.push("team/wrong", tag, content)))
        assert (refused.reason, why in refused.message) == ("BadManifest", True), refused
    # a module that cannot run here logs the reason
    library = registry.push("team/wrong", "library", make_module(bytes(wasmtime.wat2wasm("(module)"))))
    assert await device.run(library) == 65
    assert "exports no _start" in device.runtime.log_path("r1", "main").read_text()


async def test_node_pull_command_fetches_modules(device, registry):
    await device.open(registry.address)
    artifact = make_module(program(9))
    name = registry.push("team/told", "1", artifact)

    class Images:
        name = "containerd"
        reason = "BadManifest"

        async def pull_image(self, reference, *, tell):
            raise FailedPrecondition("this is no image", reason=self.reason)

    both = RouterRuntime((Images(), device.runtime))
    assert (await both.pull_image(name, tell=device.tell)).digest == artifact.digest
    assert (await RouterRuntime((device.runtime,)).pull_image(name, tell=device.tell)).digest == artifact.digest
    image = registry.push("team/told", "image", make_image([make_layer({"a": b""})]))
    assert "this is no image" in (await refusal(both.pull_image(image, tell=device.tell))).message
    Images.reason = "ImageNotFound"
    assert (await refusal(both.pull_image(name, tell=device.tell))).reason == "ImageNotFound"


async def test_pull_resumes_and_corrupt_bytes_are_refused(device, registry):
    data = program(8, padding=6 * 2**20)
    artifact = make_module(data)
    name = registry.push("team/long", "1", artifact)
    proxy = CuttingProxy(("127.0.0.1", registry.port), stall_after=4 * 2**20)
    through = name.replace(registry.address, proxy.address)
    partial = device.directory / "modules" / "partial" / artifact.layers[0].removeprefix("sha256:")
    try:
        await device.open(proxy.address)
        pulling = asyncio.ensure_future(device.runtime.pull_image(through, tell=device.tell))
        await eventually(lambda: partial.exists() and partial.stat().st_size >= 3 * 2**20)
        await device.open(proxy.address)  # the agent restarts
        await asyncio.gather(pulling, return_exceptions=True)
        before, proxy.stall_after = proxy.passed, 0
        assert await device.once(through) == 8
        assert proxy.passed - before < 4 * 2**20
        assert not partial.exists()
    finally:
        proxy.close()
    await device.runtime.prune_images(frozenset(), unused_for_ms=0)
    registry.damage(artifact.layers[0])
    await device.open(registry.address)
    assert (await refusal(device.once(name))).reason == "DigestMismatch"
