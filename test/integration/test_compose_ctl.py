"""`compose up` and `down` on a coordinator without nodes: what they write, what they leave, and what they refuse."""

from __future__ import annotations

import shutil
from collections.abc import AsyncIterator
from pathlib import Path

import pytest

from cloudless.api.v1 import app_pb2, app_pb2_grpc
from cloudless.coordinator.apps.core.members import resources_in
from cloudless.ctl.commands.compose import docker_logins, started
from cloudless.ctl.commands.volume import sources
from cloudless.resources.app.model import App
from cloudless.testing.coordinator import running_coordinator
from cloudless.testing.ctl import Outcome, in_thread

SHOP = """
services:
  web: {image: 'web:${TAG:-1}', ports: ['8080:80'], depends_on: [db], volumes: ['./uploads:/uploads']}
  db: {image: 'db:1', volumes: ['data:/data'], secrets: [login]}
  debug: {image: 'debug:1', profiles: [debug], configs: [notes]}
volumes: {data: }
secrets: {login: {file: login.txt}}
configs: {notes: {content: text}}
"""
# What the first release made of a project without `name:`.
RELEASED = """
apiVersion: cloudless.dev/v1
kind: Workload
metadata: {name: db, labels: {com.docker.compose.service: db}}
spec:
  securityContext: {readOnlyRootFilesystem: false}
  volumes: [{name: volume-0, ephemeral: {}}]
  containers: [{name: main, image: 'db:1', volumeMounts: [{name: volume-0, mountPath: /data}]}]
---
{apiVersion: cloudless.dev/v1, kind: Service, metadata: {name: db}, spec: {workload: db, ports: [{port: 5432}]}}
"""
DENIED = "  vpn: {image: 'vpn:1', privileged: true, ports: ['5000:5000']}\nvolumes:"


class Shop:
    def __init__(self, coordinator, directory: Path) -> None:
        self.coordinator, self.file = coordinator, directory / "compose.yaml"

    async def ctl(self, line: str, code: int = 0) -> Outcome:
        outcome = await in_thread(self.coordinator.admin_context, *line.split())
        assert outcome.code == code, outcome.err
        return outcome

    def edit(self, old: str, new: str) -> None:
        assert old in self.file.read_text()
        self.file.write_text(self.file.read_text().replace(old, new, 1))

    @property
    def state(self):
        return self.coordinator.store.snapshot.state

    def names(self, kind: str) -> list[str]:
        found = resources_in(self.state, "default").items()
        return [n for (k, n), each in found if k == kind and "." not in n and not getattr(each, "deleting", False)]

    def generations(self) -> dict[str, int]:
        return {name: self.state.workloads["default", name].generation for name in self.names("Workload")}

    def revision(self, name: str = "shop") -> int:
        return self.state.table(App)["default", name].current.number


@pytest.fixture
async def shop(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> AsyncIterator[Shop]:
    directory = tmp_path / "shop"
    directory.mkdir()
    (directory / "compose.yaml").write_text(SHOP)
    (directory / "login.txt").write_text("hunter2")
    monkeypatch.chdir(directory)
    monkeypatch.setattr(started, "wait", lambda *_, **__: None)  # no node could start anything
    async with running_coordinator(tmp_path / "coordinator") as coordinator:
        yield Shop(coordinator, directory)


async def test_up_stores_the_source_and_repeats_without_a_change(shop: Shop) -> None:
    Path(".env").write_text("TAG=2\n")
    assert (
        "volume ./uploads created (dry run)\nservice db created (dry run)"
        in (await shop.ctl("compose up --dry-run")).out
    )
    assert shop.names("Workload") == shop.names("Volume") == []
    await shop.ctl("compose up -d")
    again = await shop.ctl("compose up -d")
    assert (again.out.splitlines()[0], again.err) == ("app shop is unchanged", "")
    assert (shop.generations(), shop.revision()) == ({"shop-db": 1, "shop-web": 1}, 1)
    async with shop.coordinator.channel() as channel:
        answer = await app_pb2_grpc.AppServiceStub(channel).GetAppContent(app_pb2.GetAppContentRequest(name="shop"))
    source = answer.content.source
    assert dict(source.files) == {"compose.yaml": SHOP.encode(), ".env": b"TAG=2\n", "login.txt": b"hunter2"}
    assert (dict(source.variables), list(source.arguments)) == ({"TAG": "2"}, ["-f", "compose.yaml"])


async def test_services_that_are_not_chosen_stay_as_they_are(shop: Shop) -> None:
    await shop.ctl("compose up -d --no-deps web")
    assert (shop.names("Workload"), shop.names("Secret")) == (["shop-web"], [])
    assert shop.state.workloads["default", "shop-web"].spec.depends_on == ()
    await shop.ctl("compose up -d debug web")
    before, config_maps = shop.generations(), shop.names("ConfigMap")
    assert (len(before), len(config_maps)) == (3, 1)
    shop.edit("db:1", "db:2")
    shop.edit("debug:1", "debug:2")
    await shop.ctl("compose up -d --no-deps --remove-orphans web")
    await shop.ctl("compose up -d --no-recreate")
    assert shop.generations() == before
    shop.edit("depends_on: [db],", "depends_on: [db], x-cloudless: {volumes: {/uploads: {writers: many}}},")
    assert "orphan" not in (await shop.ctl("compose up -d --remove-orphans --scale web=3")).err
    assert (shop.generations()["shop-db"], shop.generations()["shop-debug"]) == (2, 1)
    assert shop.state.workloads["default", "shop-web"].spec.replicas == 3
    await shop.ctl("compose down")
    assert (shop.names("Workload"), shop.names("Service")) == (["shop-debug"], ["shop-debug"])
    assert (shop.names("ConfigMap"), shop.names("Secret")) == (config_maps, [])


async def test_a_renamed_service_gets_its_port_with_remove_orphans(shop: Shop) -> None:
    await shop.ctl("compose up -d")
    shop.edit("  web:", "  front:")
    refused = await shop.ctl("compose up -d", 1)
    assert "service web is an orphan" in refused.err
    assert "--remove-orphans" in refused.err.splitlines()[-1]
    assert shop.names("Workload") == ["shop-db", "shop-web"]
    await shop.ctl("compose up -d --remove-orphans")
    assert shop.names("Workload") == shop.names("Service") == ["shop-db", "shop-front"]


async def test_down_leaves_orphans_unless_it_is_told_to_remove_them(shop: Shop) -> None:
    await shop.ctl("compose up -d")
    shop.edit("  web:", "  front:")
    assert "service web is an orphan" in (await shop.ctl("compose down")).err
    assert shop.names("Workload") == shop.names("Service") == ["shop-web"]
    await shop.ctl("compose down --remove-orphans")
    assert (shop.names("Workload"), shop.names("Service"), shop.revision()) == ([], [], 1)


async def test_a_service_that_joins_another_loses_its_own_workload(shop: Shop) -> None:
    await shop.ctl("compose --profile debug up -d")
    shop.edit("profiles: [debug]", "network_mode: 'service:db'")
    await shop.ctl("compose up -d")
    assert shop.names("Workload") == ["shop-db", "shop-web"]


@pytest.mark.parametrize("flags", ["", "-p shop"])
async def test_down_with_volumes_spares_the_data_of_bind_mounts(shop: Shop, flags: str) -> None:
    await shop.ctl("compose up -d")
    both = shop.names("Volume")
    await shop.ctl(f"compose {flags} down -v --dry-run")
    await shop.ctl(f"compose {flags} down")
    assert (shop.names("Volume"), shop.names("Workload"), shop.names("Secret")) == (both, [], [])
    assert f"delete volume {both[1]}\n" in (await shop.ctl(f"compose {flags} down -v")).err
    assert (both[0], shop.names("Volume")) == ("shop-data", both[1:])
    assert (await shop.ctl("compose ls -q")).out == ""
    assert (await shop.ctl("compose ls -a -q")).out == "shop\n"


async def test_a_project_of_apply_is_adopted_and_keeps_its_names(shop: Shop) -> None:
    await shop.ctl("apply -f .")
    volumes = shop.names("Volume")
    await shop.ctl("compose up -d")
    assert shop.generations() == {"db": 1, "web": 1}
    await shop.ctl("compose down")
    await shop.ctl("compose --profile debug up -d")
    assert (shop.names("Workload"), shop.names("Volume")) == (["db", "shop-debug", "web"], volumes)


async def test_a_project_of_the_first_release_is_adopted_without_a_rollout(shop: Shop) -> None:
    shop.file.write_text("services: {db: {image: 'db:1', volumes: [/data]}}")
    Path("../released.yaml").write_text(RELEASED)
    await shop.ctl("apply -f ../released.yaml")
    assert (
        "service db does not belong to the Compose project 'shop'; it is taken over"
        in (await shop.ctl("compose up -d")).err
    )
    assert (shop.generations(), shop.names("Service")) == ({"db": 1}, ["db"])


async def test_down_with_volumes_spares_those_of_other_profiles_and_projects(shop: Shop) -> None:
    shop.edit("configs: [notes]", "volumes: ['dumps:/dumps']")
    shop.edit("{data: }", "{data: {name: common}, dumps: }")
    await shop.ctl("compose --profile debug up -d")
    await shop.ctl("compose --profile debug down")
    await shop.ctl("compose -p wiki up -d db")
    await shop.ctl("compose down -v")
    assert {"common", "shop-dumps"} <= set(shop.names("Volume"))
    await shop.ctl("compose -p wiki down")
    await shop.ctl("compose --profile debug down -v")
    assert {"common", "shop-dumps"}.isdisjoint(shop.names("Volume"))


async def test_a_namesake_does_not_get_the_anonymous_volumes_of_a_project_that_is_down(shop: Shop) -> None:
    shop.file.write_text("services: {db: {image: db}}")
    await shop.ctl("compose up -d")
    await shop.ctl("compose down")
    await shop.ctl("volume create data-12ab34-shop-db-0")
    Path("../other/shop").mkdir(parents=True)
    Path("../other/shop/compose.yaml").write_text("services: {db: {image: db}}")
    await shop.ctl("compose --project-directory ../other/shop up -d", 1)
    await shop.ctl("delete volume data-12ab34-shop-db-0")
    await shop.ctl("compose --project-directory ../other/shop up -d")


async def test_anonymous_volumes_of_a_deleted_project_are_found_again(shop: Shop) -> None:
    await shop.ctl("volume create cache-12ab34-db-0")
    await shop.ctl("compose up -d")
    assert shop.names("Workload") == ["db", "shop-web"]


async def test_the_commands_for_manifests_act_on_the_app(shop: Shop) -> None:
    await shop.ctl("compose up -d")
    assert (await shop.ctl("diff -f .")).out == ""
    assert "configured" not in (await shop.ctl("apply -f .")).out
    shop.edit("db:1", "db:2")
    assert "workload/shop-db now" in (await shop.ctl("diff -f .", 1)).out
    assert "shop-db" in (await shop.ctl("plan -f .")).out
    Path("extra.yaml").write_text("{apiVersion: cloudless.dev/v1, kind: Volume, metadata: {name: extra}, spec: {}}")
    assert "workload/shop-db configured (server dry run)" in (await shop.ctl("apply -f . --dry-run=server")).out
    assert "volume/extra created" in (await shop.ctl("apply -f .")).out
    assert (shop.generations(), shop.revision()) == ({"shop-db": 2, "shop-web": 1}, 2)
    await shop.ctl("delete -f .")
    assert shop.names("Workload") == shop.names("Service") == []


@pytest.mark.parametrize("line", ["compose up -d", "apply -f ."])
async def test_a_denied_project_leaves_nothing_behind(shop: Shop, line: str) -> None:
    shop.edit("\nvolumes:", f"\n{DENIED}")
    assert "vpn" in (await shop.ctl(line, 4)).err
    assert resources_in(shop.state, "default") == {}


async def test_a_namesake_in_another_directory_gets_nothing_of_the_project(
    shop: Shop, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    await shop.ctl("compose up -d")
    before = shop.generations(), shop.names("Volume")
    (tmp_path / "other/shop").mkdir(parents=True)
    monkeypatch.chdir(tmp_path / "other/shop")
    Path("compose.yaml").write_text("services: {wiki: {image: wiki}}\nvolumes: {data: }")
    for line in ("compose up -d --remove-orphans", "compose down -v --remove-orphans", "apply -f .", "compose pull"):
        assert f"is the one in {shop.file.parent}" in (await shop.ctl(line, 1)).err
    assert (shop.generations(), shop.names("Volume")) == before
    Path("compose.yaml").write_text("services: {db: {image: wiki}}")
    await shop.ctl("compose -p wiki up -d")
    assert shop.names("Workload") == ["shop-db", "shop-web", "wiki-db"]


async def test_an_app_of_another_source_is_not_replaced(shop: Shop) -> None:
    Path("v.yaml").write_text("{apiVersion: cloudless.dev/v1, kind: Volume, metadata: {name: extra}, spec: {}}")
    await shop.ctl("app apply shop -f v.yaml")
    for line in ("compose up -d", "compose down -v"):
        assert "comes from a source of type manifests" in (await shop.ctl(line, 1)).err


async def test_a_renamed_service_is_told_where_its_anonymous_data_is(shop: Shop) -> None:
    Path("../other").mkdir()
    for file in (shop.file, Path("../other/compose.yaml")):
        file.write_text("services: {cache: {image: redis, volumes: [/data, 'named:/named']}}\nvolumes: {named: }")
        await shop.ctl(f"compose -f {file} up -d")
    shop.edit("cache:", "redis:")
    refused = await shop.ctl("compose up --dry-run --remove-orphans", 1)
    (error,) = [line for line in refused.err.splitlines() if "kept" in line]
    assert "-shop-cache-0, which has the data of /data" in error


async def test_deleting_an_app_that_is_down_names_its_anonymous_volumes(shop: Shop) -> None:
    await shop.ctl("compose up -d")
    await shop.ctl("compose down")
    await shop.ctl("volume create cache-12ab34-shop-db-0")
    deleted = await shop.ctl("app delete shop --volumes")
    assert {"volume/shop-data deleted", "volume/cache-12ab34-shop-db-0 kept"} <= set(deleted.out.splitlines())
    assert deleted.err.endswith("delete volume cache-12ab34-shop-db-0\n")


async def test_a_service_returns_to_its_own_anonymous_volumes_and_not_to_those_of_a_namesake(shop: Shop) -> None:
    for name in ("cache-12ab34-shop-db-0", "cache-56cd78-db-0"):  # of this app before its deletion, and of another
        await shop.ctl(f"volume create {name}")
    await shop.ctl("compose up -d")
    assert shop.names("Workload") == ["shop-db", "shop-web"]


async def test_a_renamed_directory_is_told_of_its_earlier_project(shop: Shop) -> None:
    await shop.ctl("compose up -d")
    shutil.copytree(".", "../copy")
    assert "new project" not in (await shop.ctl("compose --project-directory ../copy up -d", 1)).err
    shop.file.parent.rename("../store")
    refused = await shop.ctl("compose up -d", 1)
    assert "if you renamed it, add `name: shop`" in refused.err
    assert refused.err.endswith("for a new project, add -p store\n")
    Path("compose.yaml").write_text("name: shop" + SHOP)
    await shop.ctl("compose up -d")
    assert shop.generations() == {"shop-db": 1, "shop-web": 1}


async def test_a_grant_is_asked_for_only_while_it_is_missing(shop):
    await shop.coordinator.node("n1")
    shop.edit("volumes: ['data:/data']", "volumes: ['/srv/media:/media'], devices: [/dev/dri]")
    assert "app grant shop" in (await in_thread(shop.coordinator.admin_context, "compose", "up", "-d")).err
    await shop.ctl("app grant shop --node n1 --host-path /srv/media --device /dev/dri")
    assert "grant" not in (await shop.ctl("compose up -d")).err


def pull_secrets(shop: Shop) -> dict[str, list[str]]:
    specs = {name: shop.state.workloads["default", name].spec for name in shop.names("Workload")}
    return {name: [each.name for each in spec.image_pull_secrets] for name, spec in specs.items()}


@pytest.mark.parametrize("answer", ["", "no", "yes"])
async def test_a_docker_login_is_sent_only_with_consent_and_then_stays(shop, tmp_path, monkeypatch, answer):
    (tmp_path / "config.json").write_text('{"auths": {"ghcr.io": {"auth": "YTpi"}, "docker.io": {"auth": "YTpi"}}}')
    find = docker_logins.find
    monkeypatch.setattr(docker_logins, "find", lambda _, registry: find({"DOCKER_CONFIG": str(tmp_path)}, registry))
    monkeypatch.setattr(sources, "ask", lambda question, answers: answer)
    shop.edit("'web:", "'ghcr.io/team/web:")
    await shop.ctl("compose up -d --with-registry-auth --dry-run")
    assert ("--with-registry-auth" in (await shop.ctl("compose up -d")).err) == (answer == "")
    assert any("ghcr" in name for name in shop.names("Secret")) == (answer == "yes")
    await shop.ctl("compose up -d --with-registry-auth")
    (tmp_path / "config.json").unlink()
    wanted = {"shop-web": [name for name in shop.names("Secret") if "ghcr" in name], "shop-db": []}
    assert wanted["shop-web"]
    await shop.ctl("diff -f compose.yaml")
    shop.edit("TAG:-1", "TAG:-2")
    for line in ("compose up -d", "app rollback shop --no-wait", "apply -f compose.yaml"):
        await shop.ctl(line)
        assert pull_secrets(shop) == wanted, line


async def test_the_credentials_of_a_file_reach_only_the_services_of_their_registry(shop):
    shop.edit("'web:", "'ghcr.io/team/web:")
    shop.edit("\nvolumes:", "\nx-cloudless: {registries: {ghcr.io: {username: bot, password: 0123}}}\nvolumes:")
    for line in ("compose up -d web", "compose up -d db"):
        await shop.ctl(line)
        (secret,) = (name for name in shop.names("Secret") if "ghcr" in name)
        assert pull_secrets(shop) == {"shop-web": [secret], "shop-db": []}
    shop.edit("{username: bot, password: 0123}", "{secret: own}")
    await shop.ctl("compose up -d")
    assert pull_secrets(shop)["shop-web"] == ["own"]
    shop.edit("{secret: own}", "hunter3")
    assert "hunter3" not in (await shop.ctl("compose up -d", 2)).err


async def test_a_service_in_the_network_of_another_is_stopped_alone(shop):
    shop.edit("profiles: [debug]", "network_mode: 'service:db'")
    alone, running = ((), ["with-debug"]), ((), [])
    steps = [("up -d", running), ("stop debug", alone), ("start db", alone), ("start debug", running)]
    for line, wanted in (*steps, ("down debug", alone), ("up -d", running)):
        await shop.ctl(f"compose {line}")
        record = shop.state.workloads["default", "shop-db"]
        assert (record.stopped_by, [each.name for each in record.stopped_containers]) == wanted, line
    assert "debug stops too" in (await shop.ctl("compose stop db")).err


async def test_up_says_why_nothing_protects_the_data_and_doctor_offers_the_command(shop):
    said = (await shop.ctl("compose up -d")).err
    assert "protection: no copy of " in said
    assert "(default protection is off); to change that, run `cloudlessctl backup defaults on`" in said
    assert "`cloudlessctl backup defaults on`" in (await shop.ctl("doctor")).out
    assert "is on" in (await shop.ctl("backup defaults on")).out
    assert "nothing protects it from the loss of its disk" in (await shop.ctl("-v compose up -d")).err
    assert "add --yes" in (await shop.ctl("backup defaults off", 2)).err
    await shop.ctl("backup defaults off --yes")
    assert "backup defaults" not in (await shop.ctl("doctor")).out
    assert "has no unavailable volume" in (await shop.ctl("volume failover --app shop", 1)).err
