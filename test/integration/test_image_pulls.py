"""Images pulled from a real registry (Debian's docker-registry) into a real containerd."""

import asyncio
import dataclasses
import random

import pytest
import pytest_asyncio

from cloudless.agent.images.registries import registry as client
from cloudless.agent.runtime.containerd.runtime import ContainerdRuntime
from cloudless.agent.runtime_api import Sandbox
from cloudless.aio.clock import SystemClock
from cloudless.config import RegistriesConfig
from cloudless.core.model import SignatureDemand
from cloudless.core.spec import Container, ImagePullPolicy, WorkloadSpec
from cloudless.errors import CloudlessError
from cloudless.testing.containers.exits import exited_container
from cloudless.testing.fabric import require_containerd
from cloudless.testing.fixtures import registry as registries
from cloudless.testing.fixtures.containerd import ContainerdMachine
from cloudless.testing.fixtures.registry import (
    CuttingProxy,
    DebianRegistry,
    TokenServer,
    make_image,
    make_layer,
    running,
)
from cloudless.testing.images.signing import ImageSigner, signature_tag, signatures_image
from cloudless.testing.waiting import eventually

pytestmark = [pytest.mark.containerd, pytest.mark.xdist_group("image-pulls")]


@pytest.fixture(scope="module")
def machine(tmp_path_factory):
    require_containerd()
    machine = ContainerdMachine(tmp_path_factory.mktemp("pulls"))
    machine.start()
    yield machine
    machine.stop()


@pytest.fixture(scope="module")
def registry(tmp_path_factory):
    with running(DebianRegistry(tmp_path_factory.mktemp("registry"))) as registry:
        yield registry


@pytest.fixture(autouse=True)
def hurried(monkeypatch):
    """Shortens the retry delays, which test/unit/agent/images/test_registry.py covers."""
    monkeypatch.setattr(client, "_DELAY_S", 0.1)


class Node:
    """One agent's runtime, and the progress messages that it received."""

    def __init__(self, place):
        self.place = place
        self.runtime = None
        self.told = []

    async def open(self, **settings):
        if self.runtime is not None:
            await self.runtime.close()
        config = dataclasses.replace(RegistriesConfig(), **settings)
        self.runtime = ContainerdRuntime(
            self.place.config, data_dir=self.place.data_dir, clock=SystemClock(), registries=config
        )
        await self.runtime.start()
        return self.runtime

    async def pull(self, image):
        return await self.runtime.pull_image(image, tell=self.tell)

    async def until_received(self, layer, *, megabytes):
        """`ctr` runs in a thread, because the pull needs this event loop."""
        await eventually(
            lambda: asyncio.to_thread(self.place.ctr, "content", "active"),
            lambda seen: f"{layer}\t{megabytes}." in "".join(seen),
            poll_s=0.2,
        )

    def tell(self, reason, message):
        self.told.append((reason, message))

    async def prepare(self, image, policy=None, keys=()):
        container = Container(name="main", image=image, image_pull_policy=policy)
        return await self.runtime.prepare_image(sandbox_of(container, keys), container, tell=self.tell)

    async def output(self, image, *, policy=None, keys=()):
        """Pulls the image as for a replica, runs it, and returns its output."""
        text = await self.run(image, policy=policy, keys=keys)
        await self.runtime.remove_sandbox("r1")
        return text

    async def run(self, image, *, policy=None, keys=(), attempt=0, digest=""):
        """Like `output`, but keeps the replica, which can be restarted with the next `attempt`."""
        container = Container(name="main", image=image, image_pull_policy=policy)
        sandbox = dataclasses.replace(sandbox_of(container, keys), image_digests={image: digest} if digest else {})
        await self.runtime.prepare_image(sandbox, container, tell=self.tell)
        await self.runtime.ensure_sandbox(sandbox)
        await self.runtime.start_container(sandbox, container, attempt=attempt)
        await exited_container(self.runtime, "r1")
        return self.runtime.log_path("r1", "main").read_text()

    async def pinned(self, image, digest, **options):
        """The program's output, and the digest that the node reports."""
        text = await self.run(image, digest=digest, **options)
        [sandbox] = await self.runtime.list()
        await self.runtime.remove_sandbox("r1")
        return text, sandbox.containers[0].tag_digest


def sandbox_of(container, keys=()):
    """`keys`: the accepted signing keys. Without any, no signature is required."""
    demands = (SignatureDemand(container.image, tuple(keys), "policy signed, rule ours"),) if keys else ()
    return Sandbox("r1", "default", "web", 1, WorkloadSpec(containers=(container,)), demands)


@pytest_asyncio.fixture
async def node(machine, tmp_path):
    node = Node(machine.agent(tmp_path / "agent"))
    yield node
    if node.runtime is not None:
        await node.runtime.close()
    await node.place.purge()
    assert node.place.leftovers() == []


def says(word, *, extra=b"", layers=()):
    """An image whose program prints this word."""
    files = make_layer({"etc/word": word.encode(), "etc/extra": extra})
    return make_image([registries.shell_layer(), *layers, files], command=("/bin/cat", "/etc/word"))


async def refusal(work):
    with pytest.raises(CloudlessError) as refused:
        await work
    return refused.value


async def test_a_public_image_is_pulled_and_runs(node, registry):
    image = says("public")
    name = registry.push("team/public", "1", image)
    await node.open(insecure=(f"http://{registry.address}",))
    assert await node.output(name) == "public"
    [found] = await node.runtime.images()
    assert (found.reference, found.digest) == (name, image.digest)
    assert node.place.ctr("leases", "list", "-q") == []


async def test_basic_auth(node, tmp_path):
    registry = DebianRegistry(tmp_path / "registry", auth=registries.basic_auth(tmp_path / "auth"))
    with running(registry):
        image = says("basic")
        name = registry.push("team/private", "1", image, headers=registries.basic_header())
        plain = (f"http://{registry.address}",)
        await node.open(insecure=plain)
        refused = await refusal(node.prepare(name))
        assert refused.reason == "RegistryUnauthorized"
        assert "credentials_file" in refused.remedy

        secrets = tmp_path / "credentials.json"
        secrets.touch(mode=0o600)
        secrets.write_text(registries.docker_config(registry.address, password="wrong"))
        await node.open(insecure=plain, credentials_file=secrets)
        refused = await refusal(node.prepare(name))
        assert refused.reason == "RegistryUnauthorized"
        assert "alice" in str(refused)
        assert "wrong" not in str(refused)

        secrets.write_text(registries.docker_config(registry.address))  # reloaded automatically
        assert await node.output(name) == "basic"

        secrets.chmod(0o640)
        await node.open(insecure=plain, credentials_file=secrets)
        refused = await refusal(node.pull(name))
        assert refused.reason == "CredentialsExposed"


async def test_token_auth_with_a_token_that_expires_during_the_pull(node, tmp_path):
    tokens = TokenServer(tmp_path / "auth")
    try:
        registry = DebianRegistry(tmp_path / "registry", auth=tokens.auth)
        with running(registry):
            shown = {"Authorization": f"Bearer {tokens.token('team/app', ['pull', 'push'])}"}
            name = registry.push("team/app", "1", says("token"), headers=shown)
            shown = {"Authorization": f"Bearer {tokens.token('public/app', ['pull', 'push'])}"}
            public = registry.push("public/app", "1", says("anonymous"), headers=shown)
            plain = (f"http://{registry.address}",)
            await node.open(insecure=plain)
            assert await node.output(public) == "anonymous"
            assert (await refusal(node.prepare(name))).reason == "RegistryUnauthorized"

            secrets = tmp_path / "credentials.json"
            secrets.touch(mode=0o600)
            secrets.write_text(registries.docker_config(registry.address))
            await node.open(insecure=plain, credentials_file=secrets)
            before = len(tokens.asked)
            assert await node.output(name) == "token"
            assert tokens.asked[before:] == ["repository:team/app:pull"]  # one token for the whole pull

            tokens.life_s = 1  # the registry allows a minute of skew; the node does not know that
            again = registry.push("public/app", "2", says("anonymous, twice", extra=b"2"), headers=shown)
            await node.open(insecure=plain)
            assert await node.output(again) == "anonymous, twice"
    finally:
        tokens.close()


@pytest.mark.parametrize("media_type", [registries.INDEX, registries.DOCKER_LIST])
async def test_an_index_resolves_to_this_platform(node, registry, media_type):
    own, other = says("own"), make_image([make_layer({"x": b"other"})], architecture="s390x")
    images = {"linux/s390x": other, f"linux/{registries.ARCHITECTURE}": own}
    name = registry.push_index(
        "team/many", media_type.rpartition(".")[0][-9:].replace("+", "-").lower() or "x", images, media_type=media_type
    )
    await node.open(insecure=(f"http://{registry.address}",))
    assert await node.output(name) == "own"
    [found] = await node.runtime.images()
    assert found.digest == own.digest
    stored = "\n".join(node.place.ctr("content", "list", "-q"))
    assert own.digest in stored
    assert other.digest not in stored

    foreign = registry.push_index("team/foreign", "1", {"linux/s390x": other})
    refused = await refusal(node.prepare(foreign))
    assert refused.reason == "PlatformMissing"
    assert "linux/s390x" in refused.message


async def test_an_index_without_platforms_is_resolved_by_image_config(node, registry):
    own, other = says("found"), make_image([make_layer({"x": b"other"})], architecture="s390x")
    images = {"linux/s390x": other, f"linux/{registries.ARCHITECTURE}": own}
    name = registry.push_index("team/unstated", "1", images, stated=False)
    await node.open(insecure=(f"http://{registry.address}",))
    assert await node.output(name) == "found"
    foreign = registry.push_index("team/unstated", "2", {"linux/s390x": other}, stated=False)
    assert (await refusal(node.prepare(foreign))).reason == "PlatformMissing"


async def test_a_layer_and_a_manifest_that_were_altered_are_refused(node, registry):
    image = says("altered layer")
    name = registry.push("team/altered", "1", image)
    registry.damage(image.layers[1])
    await node.open(insecure=(f"http://{registry.address}",))
    refused = await refusal(node.pull(name))
    assert refused.reason == "DigestMismatch"
    assert image.layers[1] in refused.message

    other = says("altered manifest")
    lying = registry.push("team/altered", "2", other)
    registry.damage(other.digest)
    refused = await refusal(node.pull(lying))
    assert refused.reason == "DigestMismatch"
    assert await node.runtime.images() == []
    assert image.layers[1] not in "\n".join(node.place.ctr("content", "list", "-q"))

    registry.damage(other.digest)  # restores the bit
    registry.damage(image.layers[1])
    assert await node.output(name) == "altered layer"
    assert await node.output(lying) == "altered manifest"


async def test_a_download_resumes_after_a_dropped_connection(node, registry):
    image = says("cut", extra=random.Random(1).randbytes(6 * 2**20))
    name = registry.push("team/cut", "1", image)
    size = sum(len(image.blobs[layer]) for layer in image.layers)
    proxy = CuttingProxy(("127.0.0.1", registry.port), cut_after=2 * 2**20, cuts=2)
    try:
        await node.open(insecure=(f"http://{proxy.address}",))
        through = name.replace(registry.address, proxy.address)
        assert await node.output(through) == "cut"
        assert proxy.done == 2
        assert proxy.passed < size + 2 * 2**20  # downloaded data was not fetched again
        assert len([r for r in registry.requests() if r.startswith("GET") and image.layers[-1] in r]) == 3
    finally:
        proxy.close()


async def test_failed_pull_is_resumed_by_the_next_agent(node, registry):
    image = says("continued", extra=random.Random(2).randbytes(6 * 2**20))
    name = registry.push("team/continued", "1", image)
    proxy = CuttingProxy(("127.0.0.1", registry.port), stall_after=4 * 2**20)
    plain = (f"http://{proxy.address}",)
    through = name.replace(registry.address, proxy.address)
    try:
        await node.open(insecure=plain)
        pulling = asyncio.ensure_future(node.pull(through))
        await node.until_received(image.layers[-1], megabytes=3)
        await node.open(insecure=plain)  # the agent restarts
        await asyncio.gather(pulling, return_exceptions=True)
        assert node.place.ctr("images", "list", "-q") == []
        before, proxy.stall_after = proxy.passed, 0
        assert await node.output(through) == "continued"
        assert proxy.passed - before < 4 * 2**20
        assert node.place.ctr("leases", "list", "-q") == []
    finally:
        proxy.close()


async def test_cached_images_start_while_the_registry_is_down(node, tmp_path):
    registry = DebianRegistry(tmp_path / "registry")
    with running(registry):
        pinned = registry.push("team/app", "1", says("pinned"))
        moving = registry.push("team/app", "latest", says("moving"))
        unknown = registry.push("team/new", "1", says("new"))
        await node.open(insecure=(f"http://{registry.address}",))
        assert await node.output(pinned) == "pinned"
        assert await node.output(moving) == "moving"
        assert await node.prepare(moving) == ""

    # without the registry, a local image starts even if its policy is to pull
    assert await node.prepare(pinned) == ""
    note = await node.prepare(moving)
    assert "started from this node's cache" in note
    assert registry.address in note
    assert await node.output(moving) == "moving"
    assert "cache" in await node.prepare(pinned, ImagePullPolicy.ALWAYS)

    # a missing image waits, and reports why
    refused = await refusal(node.prepare(unknown))
    assert refused.reason == "RegistryUnavailable"
    assert registry.address in refused.message
    node.told.clear()
    again = asyncio.ensure_future(refusal(node.prepare(unknown)))  # the retry is delayed
    await eventually(lambda: node.told)
    reason, message = node.told[0]
    assert reason == "ImagePullBackOff"
    assert "; retrying in" in message
    with running(registry):
        again.cancel()
        await asyncio.gather(again, return_exceptions=True)
        assert await node.output(unknown) == "new"


async def test_pull_policies(node, registry):
    await node.open(insecure=(f"http://{registry.address}",))
    first, second = says("first"), says("second")
    name = registry.push("team/policy", "latest", first)
    refused = await refusal(node.prepare(name, ImagePullPolicy.NEVER))
    assert refused.reason == "ImageMissing"
    assert await node.output(name) == "first"
    registry.push("team/policy", "latest", second)
    assert await node.output(name, policy=ImagePullPolicy.NEVER) == "first"
    assert await node.output(name, policy=ImagePullPolicy.IF_NOT_PRESENT) == "first"
    assert await node.output(name) == "second"  # this tag implies the pull policy Always
    missing = await refusal(node.prepare(f"{registry.address}/team/policy:nothing"))
    assert missing.reason == "ImageNotFound"


async def test_replicas_share_one_pull_and_images_their_layers(node, registry):
    shared = make_layer({"etc/shared": random.Random(3).randbytes(2**20)})
    one, two = says("one", layers=[shared]), says("two", layers=[shared, shared])
    names = [registry.push("team/shared", tag, image) for tag, image in (("1", one), ("2", two))]
    await node.open(insecure=(f"http://{registry.address}",))
    before = len(registry.requests())
    await asyncio.gather(*(node.prepare(name) for name in names * 5))
    asked = registry.requests()[before:]
    layer = one.layers[1]
    assert layer == two.layers[1]
    assert len([r for r in asked if layer in r]) == 1
    # The later pull begins with a HEAD if the earlier one has already cached a manifest of the repository.
    methods = sorted(r.split()[0] for r in asked if "/manifests/" in r)
    assert methods in (["GET", "GET"], ["GET", "GET", "HEAD"])
    assert [await node.output(name) for name in names] == ["one", "two"]


async def test_mirrors_are_tried_first_and_skipped_on_failure(node, registry, tmp_path):
    image = says("mirrored")
    name = registry.push("team/mirrored", "1", image)
    dead = f"127.0.0.1:{registries.free_port()}"
    with running(DebianRegistry(tmp_path / "mirror")) as mirror:
        mirror.push("team/mirrored", "1", image)
        mirror.damage(image.layers[-1])
        plain = tuple(f"http://{host}" for host in (dead, mirror.address, registry.address))
        await node.open(insecure=plain, mirrors={registry.address: f"{dead} {mirror.address}"})
        assert await node.output(name) == "mirrored"
        assert any(f"/blobs/{image.layers[0]}" in r for r in mirror.requests())
        taken = [r for r in registry.requests() if "team/mirrored" in r and r.startswith("GET")]
        # only the blob that the mirror had corrupted
        assert taken == [f"GET /v2/team/mirrored/blobs/{image.layers[-1]}"]


async def test_plain_http_and_unverified_tls_must_be_configured(node, registry):
    name = registry.push("team/plain", "1", says("plain"))
    await node.open()
    refused = await refusal(node.prepare(name))
    assert refused.reason == "RegistryUnavailable"
    assert "registries.insecure" in refused.remedy


async def test_a_pinned_digest_outlasts_its_tag_and_needs_no_registry(node, registry):
    await node.open(insecure=(f"http://{registry.address}",))
    one, two, signer = says("one"), says("two"), ImageSigner()
    name = registry.push("team/pinned", "latest", one)
    assert await node.pinned(name, "") == ("one", one.digest)
    registry.push("team/pinned", "latest", two)
    assert await node.runtime.resolve_tag(name, cached=True, secrets=None) == one.digest
    assert await node.runtime.resolve_tag(name, cached=False, secrets=None) == two.digest
    await node.runtime.pull_digest(name, two.digest, tell=node.tell, secrets=None)
    assert (await refusal(node.pinned(name, one.digest, keys=[signer.public_pem]))).reason == "SignatureMissing"
    gone = await refusal(node.pinned(name, says("deleted").digest))
    assert (gone.reason, "rollout restart" in gone.message) == ("ImageNotFound", True)
    assert "push it again, or choose another revision" in gone.message, "the advice for a rollback"

    await node.open()  # the registry has no TLS, so it is now unreachable
    assert await node.runtime.prune_images(frozenset({name, f"{name}@{one.digest}"}), unused_for_ms=0) == []
    assert await node.pinned(name, one.digest) == ("one", one.digest)
    assert await node.pinned(name, two.digest) == ("two", two.digest)
    [removed] = await node.runtime.prune_images(frozenset({name}), unused_for_ms=0)
    assert removed.digest == one.digest


async def test_the_pull_of_a_cached_digest_moves_the_tag_back(node, registry):
    await node.open(insecure=(f"http://{registry.address}",))
    good, failed = says("good"), says("failed")
    for image in (good, failed):
        name = registry.push("team/returned", "1", image)
        await node.runtime.pull_digest(name, image.digest, tell=node.tell, secrets=None)
    await node.runtime.pull_digest(name, good.digest, tell=node.tell, secrets=None)
    assert await node.runtime.resolve_tag(name, cached=True, secrets=None) == good.digest
    assert await node.pinned(name, failed.digest) == ("failed", failed.digest)


async def test_imported_images_and_those_of_an_older_agent_keep_starting(node, registry, tmp_path):
    await node.open(insecure=(f"http://{registry.address}",))
    name, own, elsewhere = f"{registry.address}/team/own:1", says("own"), says("elsewhere").digest
    registries.write_layout(tmp_path / "own.tar", {own.manifest: {}}, [own.manifest, *own.blobs.values()])
    await node.runtime.import_image(tmp_path / "own.tar", reference=name)
    assert await node.runtime.resolve_tag(name, cached=False, secrets=None) == ""
    assert [await node.pinned(name, digest) for digest in ("", elsewhere)] == [("own", "")] * 2

    await node.run(name)
    # Simulate the image and container of an older agent.
    node.place.ctr("images", "label", name, "cloudless.dev/origin=")
    await node.open(insecure=(f"http://{registry.address}",))
    [adopted] = await node.runtime.list()
    assert adopted.containers[0].tag_digest == own.digest
    await node.runtime.remove_sandbox("r1")
    assert await node.pinned(name, elsewhere) == ("own", "")


async def test_unused_images_are_pruned_least_recently_used_first(node, registry):
    await node.open(insecure=(f"http://{registry.address}",))
    words = ("old", "runs", "wanted", "pinned", "new")
    names = {word: registry.push("team/prune", word, says(word, extra=word.encode() * 100)) for word in words}
    for word in words:
        await node.pull(names[word])
    container = Container(name="main", image=names["runs"], command=("/bin/sh", "-c", "sleep 3600"))
    sandbox = Sandbox("r1", "default", "web", 1, WorkloadSpec(containers=(container,)))
    await node.runtime.ensure_sandbox(sandbox)
    await node.runtime.start_container(sandbox, container, attempt=0)
    node.place.ctr("images", "label", names["pinned"], "cloudless.dev/pinned=true")
    for word, at in (("new", 2_000), ("old", 1_000)):
        node.place.ctr("images", "label", names[word], f"cloudless.dev/used-at-ms={at}")
    keep = frozenset({names["wanted"]})

    assert await node.runtime.prune_images(keep, unused_for_ms=3_600_000, enough=lambda: True) == []
    answers = iter((False, True))
    [removed] = await node.runtime.prune_images(keep, unused_for_ms=3_600_000, enough=lambda: next(answers))
    assert removed.reference == names["old"]
    assert removed.size_bytes > 0
    [removed] = await node.runtime.prune_images(keep, unused_for_ms=3_600_000)
    assert removed.reference == names["new"]
    assert await node.runtime.prune_images(keep, unused_for_ms=0) == []
    left = {image.reference: image for image in await node.runtime.images()}
    assert set(left) == {names["runs"], names["wanted"], names["pinned"]}
    assert left[names["pinned"]].pinned
    assert left[names["runs"]].used_at_ms > 10**12

    await node.runtime.remove_sandbox("r1")
    await node.runtime.prune_images(frozenset(), unused_for_ms=0)
    node.place.ctr("images", "remove", "--sync", names["pinned"])
    assert node.place.ctr("content", "list", "-q") == []  # removing an image also removes the content that only it used
    assert node.place.ctr("snapshots", "--snapshotter", node.place.snapshotter, "list")[1:] == []


async def test_pruning_removes_abandoned_partial_downloads(node, registry):
    image = says("half", extra=random.Random(4).randbytes(6 * 2**20))
    name = registry.push("team/half", "1", image)
    proxy = CuttingProxy(("127.0.0.1", registry.port), stall_after=3 * 2**20)
    try:
        await node.open(insecure=(f"http://{proxy.address}",))
        pulling = asyncio.ensure_future(node.pull(name.replace(registry.address, proxy.address)))
        await node.until_received(image.layers[-1], megabytes=2)
        assert await node.runtime.prune_images(frozenset(), unused_for_ms=0) == []
        assert node.place.ctr("content", "active")[1:] != []  # the download is still in progress
        pulling.cancel()
        await asyncio.gather(pulling, return_exceptions=True)
        assert node.place.ctr("leases", "list", "-q") != []
        await node.runtime.prune_images(frozenset(), unused_for_ms=0)
        assert node.place.ctr("leases", "list", "-q") == []
        assert node.place.ctr("content", "active")[1:] == []
    finally:
        proxy.close()


async def test_tls_is_checked(node, tmp_path):
    with running(DebianRegistry(tmp_path / "registry", tls=True)) as registry:
        name = registry.push("team/tls", "1", says("tls"))
        await node.open()
        refused = await refusal(node.prepare(name))
        assert refused.reason == "RegistryUnavailable"
        assert "registries.ca_file" in refused.remedy
        await node.open(insecure=(f"http://{registry.address}",))  # the wrong protocol
        assert (await refusal(node.prepare(name))).reason in ("RegistryUnavailable", "BadManifest")
        await node.open(ca_file=registry.authority)
        assert await node.output(name) == "tls"
        other = registry.push("team/tls", "2", says("unchecked"))
        await node.open(insecure=(registry.address,))
        assert await node.output(other) == "unchecked"
        broken = tmp_path / "broken.pem"
        broken.write_text("no certificate")
        await node.open(ca_file=broken)
        assert (await refusal(node.pull(name))).reason == "BadSetting"


async def test_containerd_that_is_killed_in_the_middle_costs_one_attempt(node, registry, machine):
    image = says("killed", extra=random.Random(5).randbytes(6 * 2**20))
    name = registry.push("team/killed", "1", image)
    proxy = CuttingProxy(("127.0.0.1", registry.port), stall_after=4 * 2**20)
    through = name.replace(registry.address, proxy.address)
    try:
        await node.open(insecure=(f"http://{proxy.address}",))
        pulling = asyncio.ensure_future(refusal(node.prepare(through)))
        await node.until_received(image.layers[-1], megabytes=3)
        await asyncio.to_thread(machine.daemon.kill)
        proxy.stall_after = 0
        proxy.hang_up()
        async with asyncio.timeout(60):
            refused = await pulling
        assert refused.reason == "RuntimeUnavailable"
        await asyncio.to_thread(machine.daemon.start)
        before = proxy.passed
        await eventually(lambda: node.runtime.describe(), lambda seen: seen[0].available is not False)
        assert await node.output(through) == "killed"
        assert proxy.passed - before < 4 * 2**20  # containerd's partial content was kept
    finally:
        proxy.close()
        await asyncio.to_thread(machine.daemon.start)


@pytest.mark.parametrize("compression", ["zstd", "none"])
async def test_zstd_and_uncompressed_layers_are_pulled(node, registry, compression):
    layers = [registries.shell_layer(), make_layer({"etc/word": compression.encode()})]
    image = make_image(layers, command=("/bin/cat", "/etc/word"), compression=compression)
    await node.open(insecure=(f"http://{registry.address}",))
    assert await node.output(registry.push("team/packed", compression, image)) == compression


async def test_corrupt_partial_download_is_fetched_again(node, registry):
    image = says("again", extra=random.Random(6).randbytes(6 * 2**20))
    name = registry.push("team/again", "1", image)
    registry.damage(image.layers[-1])  # in its middle, at 3 MiB
    proxy = CuttingProxy(("127.0.0.1", registry.port), stall_after=11 * 2**19)
    try:
        await node.open(insecure=(f"http://{proxy.address}",))
        through = name.replace(registry.address, proxy.address)
        pulling = asyncio.ensure_future(node.pull(through))
        await node.until_received(image.layers[-1], megabytes=5)
        pulling.cancel()
        await asyncio.gather(pulling, return_exceptions=True)
        registry.damage(image.layers[-1])  # restores the bit
        proxy.stall_after = 0
        assert await node.output(through) == "again"
    finally:
        proxy.close()


def sign(registry, signers, image, *, repository, digest="", name=""):
    """Stores the signature that `cosign sign` would. `digest` and `name` override the signed values."""
    said = [s.statement(name or f"{registry.address}/{repository}", digest or image.digest) for s in signers]
    registry.push(repository, signature_tag(image.digest), signatures_image(said))


async def test_only_signed_images_start(node, tmp_path):
    ours, theirs = ImageSigner(), ImageSigner("ed25519")
    keys = [ours.public_pem]
    signed, other = says("signed"), says("other")
    registry = DebianRegistry(tmp_path / "registry")
    with running(registry):
        await node.open(insecure=(f"http://{registry.address}",))
        name = registry.push("team/app", "1", signed)

        refused = await refusal(node.prepare(name, keys=keys))
        assert refused.reason == "SignatureMissing"
        assert "policy signed, rule ours" in refused.message
        assert f"cosign sign --key KEY {registry.address}/team/app@{signed.digest}" in refused.message
        assert node.place.ctr("content", "list", "-q") == []  # nothing was downloaded

        sign(registry, [theirs], signed, repository="team/app")
        assert (await refusal(node.prepare(name, keys=keys))).reason == "SignatureInvalid"

        # a valid signature copied from another image, and one for the same bytes under another name
        sign(registry, [ours], signed, repository="team/app", digest=other.digest)
        refused = await refusal(node.prepare(name, keys=keys))
        assert refused.reason == "SignatureInvalid"
        assert other.digest in refused.message
        sign(registry, [ours], signed, repository="team/app", name=f"{registry.address}/team/admin")
        assert "team/admin" in (await refusal(node.prepare(name, keys=keys))).message

        # running replicas are unaffected by a new policy, but new ones must be signed
        assert await node.run(name) == "signed"
        assert await node.run(name, keys=keys, attempt=1) == "signedsigned"
        await node.runtime.remove_sandbox("r1")
        assert (await refusal(node.prepare(name, keys=keys))).reason == "SignatureInvalid"

        sign(registry, [theirs, ours], signed, repository="team/app")
        assert await node.output(name, keys=keys) == "signed"

    await node.open(insecure=(f"http://{registry.address}",))  # the agent restarts, and the registry is gone
    assert await node.output(name, keys=keys) == "signed"
    assert (await refusal(node.prepare(name, keys=[theirs.public_pem]))).reason == "RegistryUnavailable"
    assert (await refusal(node.prepare(name, ImagePullPolicy.NEVER, [theirs.public_pem]))).reason == "SignatureInvalid"

    await node.runtime.prune_images(frozenset(), unused_for_ms=0)
    assert node.place.ctr("content", "list", "-q") == []  # the signatures were pruned with the image


async def test_a_multi_platform_image_is_verified_by_its_index(node, registry, tmp_path):
    ours = ImageSigner("rsa")
    own = says("own")
    name = registry.push_index("team/index-signed", "1", {f"linux/{registries.ARCHITECTURE}": own})
    index = registries.digest_of(registries.make_index({f"linux/{registries.ARCHITECTURE}": own}))
    with running(DebianRegistry(tmp_path / "mirror")) as mirror:
        plain = tuple(f"http://{host}" for host in (mirror.address, registry.address))
        await node.open(insecure=plain, mirrors={registry.address: mirror.address})
        assert (await refusal(node.prepare(name, keys=[ours.public_pem]))).reason == "SignatureMissing"
        statement = ours.statement(f"{registry.address}/team/index-signed", index)
        registry.push("team/index-signed", signature_tag(index), signatures_image([statement]))
        wrong = ImageSigner().statement(f"{registry.address}/team/index-signed", index)
        # The mirror's invalid signature is skipped.
        mirror.push("team/index-signed", signature_tag(index), signatures_image([wrong]))
        assert await node.output(name, keys=[ours.public_pem]) == "own"


async def test_signatures_come_with_an_archive(node, tmp_path):
    """The archive is the output of `cosign save`, packed with tar."""
    ours, name = ImageSigner(), "registry.lan/team/carried:1"
    image = says("carried")
    index = registries.make_index({f"linux/{registries.ARCHITECTURE}": image})
    statement = ours.statement("registry.lan/team/carried", registries.digest_of(index))
    signatures = signatures_image([statement])
    archive = tmp_path / "carried.tar"
    registries.write_layout(
        archive,
        {
            index: {"kind": "dev.cosignproject.cosign/imageIndex"},
            signatures.manifest: {"kind": "dev.cosignproject.cosign/sigs"},
        },
        [image.manifest, *image.blobs.values(), *signatures.blobs.values()],
    )
    await node.open()
    await node.runtime.import_image(archive, reference=name)
    assert await node.output(name, keys=[ours.public_pem]) == "carried"
    assert (
        await refusal(node.prepare(name, ImagePullPolicy.NEVER, [ImageSigner().public_pem]))
    ).reason == "SignatureInvalid"
    await node.runtime.prune_images(frozenset(), unused_for_ms=0)
    assert node.place.ctr("content", "list", "-q") == []
