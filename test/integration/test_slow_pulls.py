"""A revision whose image takes longer than one call, on a coordinator in this process. The node runs nothing."""

from __future__ import annotations

import asyncio
import ssl
import warnings

import pytest

from cloudless.api.v1 import app_pb2, app_pb2_grpc
from cloudless.client import Client
from cloudless.coordinator.apps.definitions import preflight
from cloudless.coordinator.workloads.core import preparation
from cloudless.coordinator.workloads.core.start_obstacles import Fetched, StartObstacle, start_obstacle
from cloudless.core.model import Role
from cloudless.ctl.commands.compose.front_end import Terminal
from cloudless.errors import CloudlessError
from cloudless.resources.app.model import App
from cloudless.testing.console_client import console_client, pasted
from cloudless.testing.ctl import in_thread
from cloudless.testing.followed_app import following

FIRST = "name: shop\nservices:\n  web: {image: 'web:1', ports: ['8080:80']}\n"
IMAGE_ONLY = FIRST.replace("web:1", "web:2")
OTHER_PORT = IMAGE_ONLY.replace(":80'", ":81'")
RENAMED = IMAGE_ONLY.replace("  web:", "  site:")
BEHIND_PROXY = FIRST.replace("ports", "expose: [80]}\n  www: {image: 'web:2', ports")
PROGRESS = "node n1 pulls web:2: 40 %"
BROKEN = Fetched(StartObstacle("ImagePullFailed", "node n1 cannot get web:2: a layer is missing"))


class Shop:
    """A pull ends with `result` once the coordinator has been asked `calls` times. It does not resume."""

    def __init__(self, fabric):
        self.fabric, self.c, self.file = fabric, fabric.c, fabric.directory / "shop/compose.yaml"
        self.file.parent.mkdir()
        self.result, self.calls, self.pulls = Fetched(), 3, 0

    async def fetch(self, _hub, _state, _record, tell=lambda _: None):
        self.pulls += 1
        tell(PROGRESS)
        while self.calls > 0:
            await asyncio.sleep(0.005)
        return self.result

    @property
    def revision(self):
        return self.fabric.app.current.number

    async def ctl(self, text, *words):
        self.file.write_text(text)
        done = await in_thread(self.c.admin_context, *words)
        return done.code == 0, done.err

    async def up(self, text):
        return await self.ctl(text, "compose", "-f", str(self.file), "up", "-d", "--remove-orphans")

    async def client(self, text):
        self.file.write_text(text)
        with Client.from_context(config_file=self.c.admin_context) as client, warnings.catch_warnings():
            warnings.simplefilter("ignore")
            try:
                await asyncio.to_thread(client.apply, self.file, app="shop", remove_orphans=True)
            except CloudlessError as error:
                return False, error.message
        return True, ""

    async def console(self, text):
        """Repeats the request, as the page does."""
        revision = self.c.state.table(App).get(("default", "shop"), App()).current.number
        body = pasted(None, {"compose.yaml": text}, name="shop", revision=revision)
        tls = ssl.create_default_context(cadata=self.c.admin.bundle_pem.decode())
        tls.check_hostname = False
        async with console_client(f"https://{self.c.coordinator.rpc.http_address}", tls=tls) as console:
            await console.log_in(token=await self.c.api_token((Role.ADMIN, "*")))
            while True:
                async with console.request("POST", "/console/manifests:apply", json=body) as response:
                    error = (await response.json())["resources"][0].get("error", {})
                if error.get("reason") != "ImagesPending":
                    return not error, error.get("message", "")
                assert PROGRESS in error["message"]

    async def git(self, text):
        if self.fabric.poller is None:
            await self.fabric.follow()
        state = await self.fabric.deploy(text)
        for _ in range(20):
            if state.phase != "Fetching" or state.fetch_error:
                break
            assert PROGRESS in state.message
            state = await self.fabric.poll()
        return state.phase == "Applied", state.fetch_error + state.message


@pytest.fixture
async def shop(tmp_path, monkeypatch):
    async def counted(*arguments, **options):
        found.calls -= 1
        return await preflight.check_starts(*arguments, **options)

    async def unresolved(*_, **__):
        return {}, {}

    monkeypatch.setattr("cloudless.ctl.commands.compose.started.wait", lambda *_, **__: None)
    monkeypatch.setattr("cloudless.coordinator.apps.definitions.applying.check_starts", counted)
    for module in (preparation, preflight):
        monkeypatch.setattr(module, "running_generation", lambda _, record: record.generation)
    async with following(tmp_path, monkeypatch) as fabric:
        found = Shop(fabric)
        for name, value in {"_HELD_S": 0.1, "_UNHELD_S": 0.1, "fetch_images": found.fetch}.items():
            monkeypatch.setattr(preflight, name, value)
        monkeypatch.setattr(preflight, "start_obstacle", lambda *_, **__: None)
        monkeypatch.setattr(preflight, "resolve_images", unresolved)
        await fabric.add_node()
        yield found


@pytest.mark.parametrize("text", [OTHER_PORT, RENAMED], ids=["port", "renamed"])
@pytest.mark.parametrize("entry", ["up", "client", "console", "git"])
async def test_a_revision_is_written_only_once_its_slow_pull_has_succeeded(shop, entry, text):
    deploy = getattr(shop, entry)
    assert (await deploy(FIRST))[0]
    shop.result, shop.calls = BROKEN, 3
    is_applied, said = await deploy(text)
    assert (is_applied, "a layer is missing" in said, shop.revision, shop.pulls) == (False, True, 1, 1), said
    assert entry != "git" or PROGRESS not in said
    if entry == "git":
        assert (await deploy(FIRST))[0]
    shop.result, shop.calls = Fetched(), 3
    is_applied, said = await deploy(text)
    assert (is_applied, "before" in said, shop.revision, shop.pulls) == (True, False, 2, 2), said


async def test_a_port_does_not_move_to_a_new_service_before_that_has_its_image(shop):
    await shop.up(FIRST)
    shop.result, shop.calls = BROKEN, 3
    is_applied, said = await shop.up(BEHIND_PROXY)
    assert (is_applied, "service www would not start" in said, shop.revision) == (False, True, 1), said


async def test_a_later_change_warns_while_the_image_of_an_earlier_one_is_missing(shop):
    for text in (FIRST, IMAGE_ONLY):
        await shop.up(text)
    is_applied, said = await shop.up(IMAGE_ONLY.replace("8080:", "8081:"))
    assert (is_applied, "take effect before service web has its image" in said) == (True, True), said


NO_SECRET = FIRST.replace("ports", "secrets: [key], ports") + "secrets: {key: {external: true}}\n"
ROUTED = "labels: {traefik.http.routers.a.rule: 'Host(`a.example`)'}, ports"


@pytest.mark.parametrize("edit", [(":80'", ":81'"), ("ports: [", "ports: ['6379:6379', "), ("ports", ROUTED)])
@pytest.mark.parametrize("entry", ["up", "client", "console", "git"])
async def test_the_previous_version_gets_no_port_or_route_of_one_that_cannot_start(shop, monkeypatch, entry, edit):
    monkeypatch.setattr(preflight, "start_obstacle", start_obstacle)
    deploy = getattr(shop, entry)
    assert (await deploy(FIRST))[0]
    is_applied, said = await deploy(NO_SECRET.replace(*edit))
    assert (is_applied, "would not start: secret key does not exist" in said, shop.revision) == (False, True, 1), said


async def test_a_version_that_waits_for_its_secret_lets_a_port_close_but_not_open(shop, monkeypatch):
    monkeypatch.setattr(preflight, "start_obstacle", start_obstacle)
    for text in (FIRST, NO_SECRET):
        assert (await shop.up(text))[0]
    assert not (await shop.up(NO_SECRET.replace("8080:", "8081:")))[0]
    assert (await shop.up(NO_SECRET.replace("ports: ['8080:80']", "expose: [80]")))[0]


async def test_a_change_of_only_the_image_does_not_wait(shop):
    await shop.up(FIRST)
    shop.calls = 100
    assert (await shop.up(IMAGE_ONLY), shop.calls, shop.revision) == ((True, ""), 99, 2)


async def test_files_are_not_uploaded_before_a_slow_pull_has_succeeded(shop, monkeypatch):
    uploaded, mount = [], "volumes: ['./site:/site'], ports"
    monkeypatch.setattr(Terminal, "upload", lambda _, read: uploaded.extend(read.uploads))
    (shop.file.parent / "site").mkdir()
    (shop.file.parent / "site/index.php").write_text("one")
    await shop.up(FIRST.replace("ports", mount))
    shop.result = BROKEN
    assert ((await shop.up(IMAGE_ONLY.replace("ports", mount)))[0], len(uploaded)) == (False, 1)


async def test_the_wait_has_a_stated_limit_and_the_next_command_joins_the_pull(shop):
    await shop.up(FIRST)
    shop.calls = 10_000
    is_applied, said = await shop.ctl(OTHER_PORT, "apply", "-f", str(shop.file), "--timeout", "1s")
    assert (is_applied, "up to 1s" in said, PROGRESS in said, shop.revision) == (False, True, True, 1), said
    shop.calls = 2
    assert ((await shop.up(OTHER_PORT))[0], shop.pulls) == (True, 1)


async def test_a_rollback_waits_too(shop):
    for text in (FIRST, OTHER_PORT, FIRST):
        await shop.up(text)
    shop.result, shop.calls = BROKEN, 3
    is_applied, said = await shop.ctl("", "app", "rollback", "shop", "2", "--no-wait")
    assert (is_applied, "a layer is missing" in said, shop.revision) == (False, True, 3), said


async def test_a_node_that_does_not_answer_is_not_waited_for(shop):
    await shop.up(FIRST)
    shop.result, shop.calls = Fetched(unanswered="node n1 did not answer"), 0
    is_applied, said = await shop.up(OTHER_PORT)
    assert is_applied
    assert "before service web has its image (node n1 did not answer)" in said


async def test_a_caller_that_does_not_wait_learns_what_changes_before_the_image_is_there(shop):
    for text in (FIRST, OTHER_PORT, FIRST):
        await shop.up(text)
    shop.calls = 100
    async with shop.c.channel() as channel:
        request = app_pb2.RollbackAppRequest(name="shop", number=2)
        warning, *_ = (await app_pb2_grpc.AppServiceStub(channel).RollbackApp(request)).warnings
    assert warning.endswith("has its image (its pull continues), and stay if it gets none: service/shop-web updated")
