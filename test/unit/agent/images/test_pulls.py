"""Pulls on virtual time: one at a time for each image, backoff after failures, and the pull policy without a
registry."""

import asyncio
import dataclasses

import pytest

from cloudless.agent.images import pull_policy as keeping
from cloudless.agent.images.progress import Progress
from cloudless.agent.images.pull_policy import ImageManager
from cloudless.agent.images.pulls import Pulls
from cloudless.agent.images.reference import PullSecrets, parse
from cloudless.agent.images.trust import SignatureVerifier
from cloudless.agent.runtime_api import Image
from cloudless.core.spec import Container, ImagePullPolicy
from cloudless.errors import CloudlessError, FailedPrecondition, Unavailable
from cloudless.testing import simloop

APP = parse("registry.lan/app:1")
NO_SECRETS = FailedPrecondition("no coordinator gives the credentials", reason="CredentialsUnavailable")
AWAY = Unavailable("the registry registry.lan cannot be reached", reason="RegistryUnavailable")


class World:
    """A registry with scripted delays and failures, and a timeline of the progress reports."""

    def __init__(self, loop):
        self.loop = loop
        self.took_s = 10.0
        self.error = None
        self.begun = []
        self.ended = []
        self.told = []
        self.pulls = Pulls(self.pull, at_once=2, now_s=loop.time)

    async def pull(self, reference, progress: Progress):
        self.begun.append((self.loop.time(), str(reference)))
        progress.begin([100])
        try:
            await asyncio.sleep(self.took_s)
        except asyncio.CancelledError:
            self.ended.append("cancelled")
            raise
        if self.error is not None:
            raise self.error
        self.ended.append("pulled")
        return Image(str(reference), "sha256:1", 100)

    def tell(self, reason, message):
        self.told.append((self.loop.time(), reason, message))

    def get(self, reference=APP, **options):
        return asyncio.ensure_future(self.pulls.get(reference, tell=self.tell, **options))


def story(tell):
    return simloop.run(lambda loop: tell(World(loop)))


async def failure(work) -> CloudlessError:
    with pytest.raises(CloudlessError) as refused:
        await work
    return refused.value


def test_waiters_share_one_pull_and_progress_is_throttled():
    async def tell(world):
        world.took_s = 100.0
        first, second = world.get(), world.get(every_s=60.0)
        images = await asyncio.gather(first, second)
        assert images[0] == images[1]
        assert len(world.begun) == 1
        assert [at for at, _, _ in world.told] == [1.0, 1.0, 6.0, 16.0, 36.0, 61.0, 66.0, 91.0, 96.0]
        assert world.told[0][1:] == ("Pulling", "Pulling layer 1 of 1, 0 %")

    story(tell)


def test_pull_is_cancelled_when_its_last_waiter_leaves():
    async def tell(world):
        first, second = world.get(), world.get()
        await asyncio.sleep(1)
        first.cancel()
        await asyncio.sleep(1)
        assert world.ended == []
        second.cancel()
        await asyncio.sleep(0)
        third = world.get()  # starts while the second pull is still being cancelled
        await third
        assert world.ended == ["cancelled", "pulled"]
        assert len(world.begun) == 2
        assert world.pulls.in_progress == frozenset()

    story(tell)


def test_pulls_with_different_secrets_are_separate():
    async def tell(world):
        mine, yours = (dataclasses.replace(APP, secrets=PullSecrets(space, ("regcred",))) for space in ("a", "b"))
        await asyncio.gather(*map(world.get, (APP, mine, mine, yours)))
        assert len(world.begun) == 3
        world.error = FailedPrecondition("no", reason="RegistryUnauthorized")
        await failure(world.get(mine))
        before, world.error = world.loop.time(), None
        await world.get(yours)
        assert world.loop.time() == before + 10  # a pull that failed for another caller does not delay this one

    story(tell)


def test_concurrent_pulls_are_limited():
    async def tell(world):
        names = [parse(f"registry.lan/app:{n}") for n in range(5)]
        await asyncio.gather(*map(world.get, names))
        assert [at for at, _ in world.begun] == [0.0, 0.0, 10.0, 10.0, 20.0]
        assert (1.0, "Pulling", "Waiting for other pulls") in world.told

    story(tell)


def test_failed_pull_backs_off_except_for_manual_pulls():
    async def tell(world):
        world.error, world.took_s = AWAY, 0.5
        for _ in range(8):
            again = await failure(world.get())
            assert again.reason == "RegistryUnavailable"
            assert again is not world.error  # each waiter gets its own exception
        gaps = [round(b[0] - a[0] - 0.5) for a, b in zip(world.begun, world.begun[1:], strict=False)]
        assert gaps == [1, 2, 4, 8, 16, 30, 30]
        assert world.told[0][1:] == (
            "ImagePullBackOff",
            "the registry registry.lan cannot be reached; retrying in 1 s",
        )
        before = world.loop.time()
        await failure(world.get(backs_off=False))
        assert world.loop.time() == before + 0.5
        world.error = None
        await world.get(backs_off=False)
        world.error = AWAY
        await failure(world.get())  # the success cleared the backoff
        before = world.loop.time()
        await failure(world.get())
        assert round(world.loop.time() - before - 0.5) == 1

    story(tell)


def test_manual_pull_ends_the_backoff_of_waiters():
    async def tell(world):
        world.error, world.took_s = AWAY, 0.5
        for _ in range(5):
            await failure(world.get(backs_off=False))
        world.told.clear()
        waiting = world.get()  # the backoff is 16 s
        await asyncio.sleep(1.2)
        world.error = None
        await world.get(backs_off=False)
        await waiting
        assert world.loop.time() < 6
        assert [reason for _, reason, _ in world.told] == ["ImagePullBackOff"]

    story(tell)


class FakeImages:
    """The node's local images, and the registry's answers about them."""

    def __init__(self, *present):
        self.images = set(present)
        self.answer = "sha256:1"
        self.asked = 0

    async def present(self, reference):
        return reference in self.images

    async def target(self, reference):
        return "sha256:1"

    async def digest(self, reference):
        self.asked += 1
        if self.answer is None:
            await asyncio.sleep(3600)
        if isinstance(self.answer, Exception):
            raise self.answer
        return self.answer


@pytest.mark.parametrize(
    ("image", "policy", "here", "answer", "pulls", "note"),
    [
        ("r.lan/a:1", None, True, AWAY, 0, ""),
        ("r.lan/a:1", None, False, "", 1, ""),
        ("r.lan/a", None, True, "sha256:1", 0, ""),
        ("r.lan/a", None, True, "sha256:2", 1, ""),
        ("r.lan/a", None, True, AWAY, 0, "started from this node's cache: the registry registry.lan cannot be"),
        ("r.lan/a", None, True, None, 0, "started from this node's cache: the registry r.lan did not respond"),
        ("r.lan/a:1", ImagePullPolicy.ALWAYS, True, AWAY, 0, "started from this node's cache"),
        ("r.lan/a:1", ImagePullPolicy.ALWAYS, True, NO_SECRETS, 0, "started from this node's cache: no coordinator"),
        ("r.lan/a", ImagePullPolicy.NEVER, True, AWAY, 0, ""),
        ("r.lan/a", ImagePullPolicy.IF_NOT_PRESENT, True, AWAY, 0, ""),
    ],
)
def test_pull_policy_decides_whether_to_pull(image, policy, here, answer, pulls, note):
    async def tell(world):
        shelf = FakeImages(*([image] if here else []))
        shelf.answer = answer
        manager = ImageManager(shelf, shelf, world.pulls, SignatureVerifier(shelf, shelf), now_s=world.loop.time)
        said = await manager.prepare(Container(image=image, image_pull_policy=policy), tell=world.tell)
        assert said.startswith(note) if note else said == ""
        assert len(world.begun) == pulls
        assert world.loop.time() < 20

    story(tell)


def test_unreachable_registry_delays_only_the_first_start():
    async def tell(world):
        shelf = FakeImages("r.lan/a", "r.lan/b")
        shelf.answer = None
        manager = ImageManager(shelf, shelf, world.pulls, SignatureVerifier(shelf, shelf), now_s=world.loop.time)
        for image in ("r.lan/a", "r.lan/b", "r.lan/a"):
            assert "did not respond" in await manager.prepare(Container(image=image), tell=world.tell)
        assert (world.loop.time(), shelf.asked) == (5.0, 1)
        await asyncio.sleep(31)
        shelf.answer = "sha256:1"
        assert await manager.prepare(Container(image="r.lan/b"), tell=world.tell) == ""

    story(tell)


def test_prepare_and_pull_errors_keep_their_cause():
    async def tell(world):
        shelf = FakeImages()
        manager = ImageManager(shelf, shelf, world.pulls, SignatureVerifier(shelf, shelf), now_s=world.loop.time)
        never = Container(image="r.lan/a", image_pull_policy=ImagePullPolicy.NEVER)
        assert (await failure(manager.prepare(never, tell=world.tell))).reason == keeping.MISSING
        world.error = AWAY
        missing = await failure(manager.prepare(Container(image="r.lan/a:1"), tell=world.tell))
        assert isinstance(missing, Unavailable)
        # a registry that refuses is not treated as unreachable
        shelf.images.add("r.lan/b")
        shelf.answer = FailedPrecondition("gone", reason="ImageNotFound")
        refused = await failure(manager.prepare(Container(image="r.lan/b"), tell=world.tell))
        assert refused.reason == "ImageNotFound"
        assert "set imagePullPolicy to IfNotPresent" in refused.message, (
            "the image exists locally, perhaps imported from an archive"
        )
        # over a channel, this must not look like an unreachable coordinator
        told = await failure(manager.pull("r.lan/a:1", tell=world.tell))
        assert isinstance(told, FailedPrecondition)
        assert told.reason == "RegistryUnavailable"

    story(tell)


@pytest.mark.parametrize(
    ("reason", "longest_s"),
    [
        ("ImageNotFound", 300),
        *((each, 1800) for each in ("PlatformMissing", "RegistryUnauthorized", "DigestMismatch", "BadManifest")),
    ],
)
def test_a_permanent_failure_backs_off_for_minutes_until_a_new_replica_asks(reason, longest_s):
    async def tell(world):
        world.error, world.took_s = FailedPrecondition("no", reason=reason), 0.0
        for _ in range(10):
            world.pulls.note_replica("first", str(APP))
            await failure(world.get())
        gaps = [round(b[0] - a[0]) for a, b in zip(world.begun, world.begun[1:], strict=False)]
        assert gaps == [min(10 * 2**each, longest_s) for each in range(9)]
        assert world.told[-1][2].endswith("or after a new deploy or new credentials")
        before = world.loop.time()
        world.pulls.note_replica("second", str(APP))
        await failure(world.get())
        assert world.loop.time() - before <= 1

    story(tell)


def test_new_credentials_end_the_long_backoff():
    async def tell(world):
        compared = []

        async def changed(_):
            compared.append(world.loop.time())
            return world.loop.time() > 1500

        world.pulls = Pulls(world.pull, at_once=1, credentials_changed=changed, now_s=world.loop.time)
        world.error, world.took_s = FailedPrecondition("denied", reason="RegistryUnauthorized"), 0.0
        while world.loop.time() < 1500:
            await failure(world.get())
        assert [round(at) for at, _ in world.begun][-2:] == [1270, 1510]
        assert round(compared[-1] - compared[-2]) == 30

    story(tell)
