"""One table of risky changes, through every entry point, on a coordinator in this process."""

from __future__ import annotations

import json
import re
import shutil
from dataclasses import dataclass, field
from pathlib import Path

import aiohttp
import pytest

from cloudless.changes.finding import NEEDS_APPROVAL
from cloudless.changes.ways import ways_of
from cloudless.client import AsyncClient, ChangeWarning, Client
from cloudless.coordinator.core.commands import ReportNode
from cloudless.coordinator.fsm.apply.imports import RecordImport
from cloudless.coordinator.fsm.changes import StoredState
from cloudless.core.model import NodeState, Role
from cloudless.core.replacing import replace
from cloudless.core.syntax.labels import APP, COMPOSE_PROJECT
from cloudless.ctl.commands.compose.front_end import Terminal
from cloudless.errors import Conflict, FailedPrecondition
from cloudless.resources.ingress.model import Ingress
from cloudless.resources.volume.model import PersistentVolume
from cloudless.resources.volume.policy import SnapshotPolicy
from cloudless.testing.ctl import in_thread
from cloudless.testing.deploying_user import user as user
from cloudless.testing.soak import table

COMPOSE = """name: shop
services:
  db:
    image: 'db:1'
    volumes: ['data:/data', 'logs:/logs']
volumes:
  data: {}
  logs: {x-cloudless: {standby: {}}}
"""
HEAD = "---\napiVersion: cloudless.dev/v1\n"
MANIFESTS = f"""{HEAD}kind: Volume
metadata: {{name: shop-data}}
spec: {{}}
{HEAD}kind: Volume
metadata: {{name: shop-logs}}
spec: {{standby: {{}}}}
{HEAD}kind: Workload
metadata: {{name: shop-db}}
spec:
  volumes: [{{name: a, persistent: {{name: shop-data}}}}, {{name: b, persistent: {{name: shop-logs}}}}]
  containers:
  - {{name: main, image: 'db:1', volumeMounts: [{{name: a, mountPath: /data}}, {{name: b, mountPath: /logs}}]}}
"""
CACHE = HEAD + "kind: Workload\nmetadata: {name: shop-cache}\nspec: {containers: [{name: main, image: 'cache:1'}]}\n"
ROUTE = HEAD + "kind: Ingress\nmetadata: {name: site}\nspec: {rules: [{host: a.example, service: web, port: 80}]%s}\n"
WEB = HEAD + "kind: Service\nmetadata: {name: web}\nspec: {workload: shop-db, ports: [{port: 80}]}\n"
OFFICE = ", allowFrom: [10.0.0.0/8]"
POD = "apiVersion: v1\nkind: Pod\nmetadata: {name: web}\nspec: {containers: [{name: a, image: 'web:1'}]}\n"
DEPLOYMENT = """apiVersion: apps/v1
kind: Deployment
metadata: {name: web}
spec:
  selector: {matchLabels: {a: b}}
  template: {metadata: {labels: {a: b}}, spec: {containers: [{name: a, image: 'web:1'}]}}
"""


def edit(text, *pairs):
    for old, new in zip(pairs[::2], pairs[1::2], strict=True):
        assert old in text
        text = text.replace(old, new)
    return text


async def schedule_by_hand(user):
    async with AsyncClient.from_context(config_file=user.c.admin_context) as client:
        volume = await client.resources(PersistentVolume).get("shop-data")
        await client.resources(PersistentVolume).put(
            replace(volume, spec=replace(volume.spec, snapshots=SnapshotPolicy("@daily")))
        )


async def another_project(user):
    text = "name: blog\nservices: {shop-cache: {image: 'cache:1'}}"
    assert (await in_thread(user.c.admin_context, "apply", "-f", "-", stdin=text)).code == 0


@dataclass
class Risk:
    compose: str | None
    manifests: str | None
    reason: str = ""
    message: str = ""
    is_refused: bool = False
    first: dict = field(default_factory=lambda: {"compose": COMPOSE, "manifests": MANIFESTS})
    meanwhile: object = None


BIND = edit(COMPOSE, "'data:", "'./rows:")
LOCAL_PORT = edit(COMPOSE, "    volumes:", "    ports: ['127.0.0.1:5432:5432']\n    volumes:")
VARIABLE = "env: [{name: P, valueFrom: {secretKeyRef: {name: login, key: password}}}], "
WITH_SECRET = edit(MANIFESTS, "volumeMounts:", VARIABLE + "volumeMounts:")
WITH_SECRET += "---\napiVersion: v1\nkind: Secret\nmetadata: {name: login}\nstringData: {password: x}\n"
DESTINATION = "{endpoint: 'https://s3.example.com', bucket: copies, secret: copies}"
OFF_SITE = MANIFESTS.replace("spec: {}", f"spec: {{snapshots: {{destination: {DESTINATION}}}}}", 1)
RISKS = {
    "another image": Risk(edit(COMPOSE, "db:1", "db:2"), edit(MANIFESTS, "db:1", "db:2")),
    "a volume at another path": Risk(edit(COMPOSE, "/data", "/rows"), edit(MANIFESTS, "/data", "/rows")),
    "a renamed volume": Risk(
        edit(COMPOSE, "data:", "rows:"),
        edit(MANIFESTS, "shop-data", "shop-rows"),
        "DataDetached",
        "workload/shop-db no longer mounts volume/shop-data, which has the data of /data and is kept: /data gets "
        "volume/shop-rows instead",
        is_refused=True,
    ),
    "a volume above its path": Risk(
        edit(COMPOSE, ":/data'", ":/var'"),
        edit(MANIFESTS, "/data", "/var"),
        "DataDetached",
        "workload/shop-db mounts volume/shop-data at /var instead of /var/data, so its files are no longer",
        is_refused=True,
        first={"compose": edit(COMPOSE, ":/data'", ":/var/data'"), "manifests": edit(MANIFESTS, "/data", "/var/data")},
    ),
    "a subpath of the same volume": Risk(
        None,
        edit(MANIFESTS, "mountPath: /data", "mountPath: /data, subPath: pg"),
        "DataDetached",
        "workload/shop-db mounts volume/shop-data:/pg at /data instead of volume/shop-data",
        is_refused=True,
    ),
    "update settings that leave the files": Risk(
        COMPOSE,
        None,
        "ProtectionReduced",
        "app/shop loses protection: a failed update no longer restores its data, fewer snapshots are kept",
        first={"compose": COMPOSE + "x-cloudless: {updates: {restoreData: true, keep: 10}}\n"},
    ),
    "a removed mount": Risk(
        edit(COMPOSE, ", 'logs:/logs'", ""),
        edit(MANIFESTS, ", {name: b, mountPath: /logs}", ""),
        "DataDetached",
        "workload/shop-db no longer mounts volume/shop-logs, which has the data of /logs and is kept",
    ),
    "a moved directory": Risk(
        edit(BIND, "./rows", "./moved"),
        None,
        "DataDetached",
        "which has the data of /data and is kept: /data gets volume/shop-moved",
        is_refused=True,
        first={"compose": BIND},
    ),
    "a removed standby": Risk(
        edit(COMPOSE, "{x-cloudless: {standby: {}}}", "{}"),
        edit(MANIFESTS, "standby: {}", ""),
        "ProtectionReduced",
        "volume/shop-logs loses protection: its standby is deleted",
    ),
    "a removed off-site destination": Risk(
        None,
        MANIFESTS,
        "ProtectionReduced",
        "volume/shop-data loses protection: its snapshots are no longer stored off-site",
        is_refused=True,
        first={"manifests": OFF_SITE},
    ),
    "a schedule that was set by hand": Risk(
        edit(COMPOSE, "db:1", "db:2"),
        edit(MANIFESTS, "db:1", "db:2"),
        meanwhile=schedule_by_hand,
    ),
    "the name of another's workload": Risk(
        edit(COMPOSE, "services:\n", "services:\n  cache: {image: 'cache:1'}\n"),
        MANIFESTS + CACHE,
        "OwnedByAnother",
        "workload/shop-cache in namespace default belongs to the Compose project 'blog'",
        is_refused=True,
        meanwhile=another_project,
    ),
    "a volume that does not exist": Risk(
        edit(COMPOSE, "'logs:/logs'", "'logs:/logs', 'gone:/gone'") + "  gone: {external: true}\n",
        edit(MANIFESTS, "volumes: [", "volumes: [{name: c, persistent: {name: gone}}, "),
        "DependencyMissing",
        "workload/shop-db cannot start a new replica, because volume/gone does not exist",
    ),
    "a secret without the key that a workload reads": Risk(
        None,
        edit(WITH_SECRET, "{password: x}", "{passwort: x}"),
        "DependencyMissing",
        "workload/shop-db cannot start a new replica, because secret/login has no key password",
        first={"manifests": WITH_SECRET},
    ),
    "a key that a secret lacks": Risk(
        None,
        edit(WITH_SECRET, "key: password", "key: passwort"),
        "DependencyMissing",
        "workload/shop-db cannot start a new replica, because secret/login has no key passwort",
        first={"manifests": WITH_SECRET},
    ),
    "a port of the loopback address on all addresses": Risk(
        edit(LOCAL_PORT, "127.0.0.1:", ""),
        None,
        "ReachWidened",
        "service/shop-db opens port 5432 to anyone, and not only to its own node",
        first={"compose": LOCAL_PORT},
    ),
    "a port together with its password": Risk(
        edit(COMPOSE, "    volumes:", "    command: [db, --password]\n    ports: ['5432:5432']\n    volumes:"),
        None,
        "ReachWidened",
        "a new port or route also opens the previous version of workload/shop-db",
    ),
    "only a port": Risk(LOCAL_PORT, None),
    "a route without its restriction": Risk(
        None,
        MANIFESTS + WEB + ROUTE % "",
        "ReachWidened",
        "ingress/site opens a.example to anyone, and not only to 10.0.0.0/8",
        first={"manifests": MANIFESTS + WEB + ROUTE % OFFICE},
    ),
}


def messages_in(text):
    return [
        each.message for each in RISKS.values() if each.message and in_file_terms(each.message) in in_file_terms(text)
    ]


def in_file_terms(text):
    """Names the resources as `compose up` does."""
    return re.sub(r"volume(/shop-| \./)", "volume ", re.sub("(workload|service)/(shop-)?", "service ", text))


ENTRY_POINTS = {
    "compose": ("apply", "compose_up", "client", "console", "git"),
    "manifests": ("apply", "app_apply", "client", "console", "git"),
}
TABLE = [
    pytest.param(case.values[0], form, case.values[1], marks=case.marks)
    for form, entries in ENTRY_POINTS.items()
    for case in table([name for name, risk in RISKS.items() if getattr(risk, form)], entries)
]


@pytest.mark.parametrize(("name", "form", "entry"), TABLE)
async def test_a_risky_change_has_the_same_findings_through_every_entry_point(user, name, form, entry):
    risk, deploy = RISKS[name], getattr(user, entry)
    text, expected = getattr(risk, form), [risk.message] if risk.message else []
    first = await deploy(risk.first[form])
    assert (first.is_applied, messages_in(first.text)) == (True, []), first.text
    if risk.meanwhile:
        await risk.meanwhile(user)
    before = user.stored()
    for words in (["plan"], ["diff"], ["apply", "--dry-run=server"]) if entry == "apply" else ():
        previewed = await user.cli(*words, "-f", user.write(text))
        assert (messages_in(previewed.text), user.stored()) == (expected, before), (words, previewed.text)
    said = await deploy(text)
    waits = entry == "git" and (risk.reason in NEEDS_APPROVAL or "and not only to" in risk.message)
    assert (messages_in(said.text), said.is_applied) == (expected, not (risk.is_refused or waits)), said.text
    assert (user.stored() != before) == said.is_applied
    assert not risk.message or in_file_terms(said.text).count(in_file_terms(risk.message)) == 1
    if said.reasons is not None:
        assert said.reasons - {"ReachOpened"} == {risk.reason.replace("OwnedByAnother", "OtherProject")} - {""}
    if waits:
        assert user.fabric.app.git.phase == "Waiting"
    if risk.meanwhile is schedule_by_hand:
        assert user.volume("shop-data").snapshots.schedule == "@daily"


async def test_plan_does_not_call_a_workload_fine_that_loses_its_volume(user):
    await user.fabric.add_node()
    await user.apply(MANIFESTS)
    file = user.write(RISKS["a renamed volume"].manifests)
    assert "fine" not in await user.fabric.ctl("plan", "-f", file)
    (finding,) = json.loads((await in_thread(user.c.admin_context, "plan", "-f", file, "-o", "json")).out)["findings"]
    assert (finding["reason"], finding["kind"], finding["name"]) == ("DataDetached", "Workload", "shop-db")


async def test_the_remedy_for_a_moved_directory_keeps_its_data(user):
    await user.compose_up(BIND)
    mounted = {each.persistent.name for each in user.stored()[0]["shop-db"].volumes}
    refused = await user.compose_up(edit(BIND, "./rows", "./moved"))
    volume = refused.text.partition("mount a volume with ")[2].partition(";")[0]
    said = await user.compose_up(edit(COMPOSE, "  data: {}", f"  data: {volume}"))
    assert (said.is_applied, "no longer mounts" in said.text) == (True, False)
    assert {each.persistent.name for each in user.stored()[0]["shop-db"].volumes} == mounted


async def test_the_files_of_a_version_that_cannot_start_are_not_uploaded(user, monkeypatch):
    async def refuse(*_):
        raise FailedPrecondition("no such tag", reason="CannotStart")

    uploaded = []
    monkeypatch.setattr(Terminal, "upload", lambda _, read: uploaded.extend(read.uploads))
    (user.directory / "rows").mkdir()
    (user.directory / "rows/index.php").write_text("one")
    assert ((await user.compose_up(BIND)).is_applied, len(uploaded)) == (True, 1)
    monkeypatch.setattr("cloudless.coordinator.apps.definitions.applying.check_starts", refuse)
    assert ((await user.compose_up(edit(BIND, "db:1", "db:2"))).is_applied, len(uploaded)) == (False, 1)


async def test_a_rollback_keeps_protection_and_needs_consent_for_what_it_opens(user):
    admin = edit(ROUTE % "", "site", "admin", "a.example", "admin.example")
    await user.app_apply(edit(MANIFESTS, "standby: {}", "") + ROUTE % "" + admin)
    await user.app_apply(MANIFESTS + ROUTE % OFFICE)
    await schedule_by_hand(user)
    refused = await user.cli("app", "rollback", "shop", "1", "--no-wait")
    assert (refused.is_applied, user.revision, "add --allow-wider" in refused.text) == (False, 2, True)
    said = await user.fabric.ctl("app", "rollback", "shop", "1", "--no-wait", "--allow-wider")
    assert user.volume("shop-logs").standby is not None
    assert user.volume("shop-data").snapshots.schedule == "@daily"
    assert user.stored()[2]["site"].allow_from == ("10.0.0.0/8",)
    assert said.count("note: volume/shop-logs keeps standby") == said.count("keeps standby") == 1
    assert "warning: after the rollback, ingress/admin opens admin.example to anyone" in said


SITE = "name: shop\nservices: {web: {image: 'web:1', expose: [80], labels: {traefik.http.routers.a.rule: '%s'}}}"
HOST = "Host(`a.example`)"


def restrictions(user):
    return {each.allow_from for each in user.stored()[2].values()}


async def restrict_by_hand(user, networks=("10.0.0.0/8",)):
    async with AsyncClient.from_context(config_file=user.c.admin_context) as client:
        for each in await client.resources(Ingress).list():
            await client.resources(Ingress).put(replace(each, spec=replace(each.spec, allow_from=networks)))


@pytest.mark.parametrize("entry", ENTRY_POINTS["compose"])
@pytest.mark.parametrize("rule", [HOST + " && PathPrefix(`/a`)", "Host(`b.example`)", HOST + " || Host(`b.example`)"])
async def test_a_restriction_that_was_set_by_hand_follows_its_route(user, entry, rule):
    await getattr(user, entry)(SITE % HOST)
    await restrict_by_hand(user)
    said = await getattr(user, entry)(SITE % rule)
    assert (said.is_applied, restrictions(user)) == (True, {("10.0.0.0/8",)})
    assert "admits only 10.0.0.0/8, as was set earlier beside the files" in said.text
    await user.fabric.ctl("app", "rollback", "shop", "--no-wait", "--allow-wider")
    assert restrictions(user) == {("10.0.0.0/8",)}


@pytest.mark.parametrize("words", [["down"], ["down", "web"]])
async def test_a_restriction_that_was_set_by_hand_returns_with_its_route_until_it_is_lifted(user, words):
    await user.compose_up(SITE % HOST)
    await restrict_by_hand(user)
    await user.compose_up(SITE % "Host(`b.example`)")
    for expected in (("10.0.0.0/8",), ()):
        await user.fabric.ctl("compose", "-f", str(user.file), *words)
        assert restrictions(user) == set()
        await user.compose_up(SITE % HOST)
        assert restrictions(user) == {expected}
        await restrict_by_hand(user, ())


@pytest.mark.parametrize("rule", [HOST, HOST + " && PathPrefix(`/a`)"])
async def test_a_restriction_returns_with_its_host_although_the_service_was_renamed(user, rule):
    await user.compose_up(SITE % HOST)
    await restrict_by_hand(user)
    await user.fabric.ctl("compose", "-f", str(user.file), "down")
    await user.compose_up(edit(SITE % rule, "{web:", "{front:"))
    assert restrictions(user) == {("10.0.0.0/8",)}


@pytest.mark.parametrize("entry", ["apply", "compose_up", "client"])  # the console and git remove orphans
async def test_a_renamed_database_does_not_start_beside_its_orphan(user, entry):
    await getattr(user, entry)(COMPOSE)
    before = user.stored()
    said = await getattr(user, entry)(edit(COMPOSE, "  db:", "  pg:"))
    assert (said.is_applied, user.stored()) == (False, before)
    assert "service db and service pg run the same program on volume data" in in_file_terms(said.text)


@pytest.mark.parametrize(
    ("other", "flags", "workloads"),
    [
        ("  pg:", ["--remove-orphans"], {"shop-pg"}),
        ("  dump:\n    command: [dump]", [], {"shop-db", "shop-dump"}),
    ],
)
async def test_a_volume_goes_to_a_successor_or_is_shared_with_another_program(user, other, flags, workloads):
    await user.compose_up(COMPOSE)
    await user.fabric.ctl("compose", "-f", user.write(edit(COMPOSE, "  db:", other)), "up", "-d", *flags)
    assert {key[1] for key, each in user.c.state.workloads.items() if not each.deleting} == workloads


@pytest.mark.parametrize("is_down", [False, True])
async def test_deleting_an_app_spares_a_volume_that_has_become_external(user, is_down):
    await user.compose_up(COMPOSE)
    await user.compose_up(edit(COMPOSE, "  data: {}", "  data: {external: true, name: shop-data}"))
    if is_down:
        await user.fabric.ctl("compose", "-f", str(user.file), "down")
    said = await user.fabric.ctl("app", "delete", "shop", "--volumes")
    assert ("volume/shop-data kept" in said, "volume/shop-logs deleted" in said) == (True, True)
    assert not user.c.state.table(PersistentVolume)["default", "shop-data"].deleting


@pytest.mark.parametrize(
    ("address", "is_applied"), [("192.0.2.99", False), ("192.0.2.1", True), ("127.0.0.2", True), ("10.193.0.1", True)]
)
async def test_an_open_port_does_not_move_to_an_address_that_no_node_has(user, address, is_applied):
    await user.fabric.add_node()
    device = replace(user.c.state.nodes["n1"].device, addresses=("192.0.2.1",))
    await user.c.store.propose(ReportNode("n1", NodeState.READY, device=device), actor="test")
    await user.compose_up(LOCAL_PORT)
    said = await user.compose_up(edit(LOCAL_PORT, "127.0.0.1", address))
    assert (said.is_applied, f"no node has the address {address}" in said.text) == (is_applied, not is_applied)


async def test_the_first_deployment_reports_an_uploaded_volume_as_created(user, monkeypatch):
    def create(terminal, read):
        for each in (each for each in read.documents if each.kind.name == "Volume"):
            with Client.from_context(config_file=user.c.admin_context) as client:
                client.resources(PersistentVolume).put(PersistentVolume(each.metadata, each.spec))

    monkeypatch.setattr(Terminal, "upload", create)
    said = await user.fabric.ctl("compose", "-f", user.write(COMPOSE), "up", "-d")
    assert "volume data created" in said


@pytest.mark.parametrize("words", [["plan"], ["apply", "--dry-run=server"]])
async def test_a_preview_says_that_it_has_not_pulled_a_new_image(user, words):
    await user.compose_up(COMPOSE)
    for text, is_told in ((edit(COMPOSE, "db:1", "db:typo"), True), (edit(COMPOSE, "/data", "/rows"), False)):
        said = await user.cli(*words, "-f", user.write(text))
        assert ("it is not known whether the nodes can pull db:typo" in said.text) == is_told
        assert ("not known" in said.text) == is_told


async def test_a_put_of_an_app_names_the_settings_that_it_drops_and_the_commands_for_them_do_not(user):
    await user.fabric.follow()
    await user.fabric.ctl("app", "update-policy", "shop", "--restore-data")
    assert "warning" not in await user.fabric.ctl("app", "update-policy", "shop", "--keep", "1")
    said = await user.apply(HEAD + "kind: App\nmetadata: {name: shop}\nspec: {updates: {excludeVolumes: [data]}}")
    assert "no longer restores its data, volume data gets no snapshot before a new image" in said.text
    assert "app/shop no longer follows its repository" in said.text
    await user.fabric.follow()
    assert "warning" not in await user.fabric.ctl("app", "unfollow", "shop")


async def test_a_published_port_moves_to_any_other_service_of_the_app(user):
    text = "name: shop\nservices: {a: {image: 'a:1', ports: ['%d:80']}, b: {image: 'b:1', ports: ['%d:80']}}"
    for ports in ((8001, 8002), (8002, 8003), (8001, 8002)):
        said = await user.compose_up(text % ports)
        assert said.is_applied, said.text
    assert "port 8001/TCP of the nodes belongs to service a" in (await user.compose_up(text % (8001, 8001))).text


async def test_outside_an_app_a_route_that_changes_before_the_image_has_arrived_is_named(user):
    note = "ingress/site changes before workload/shop-db has its new image"
    await user.apply(MANIFESTS + ROUTE % "")
    assert note not in (await user.apply(edit(MANIFESTS, "db:1", "db:2") + ROUTE % "")).text
    assert note not in (await user.apply(edit(MANIFESTS, "db:1", "db:2") + ROUTE % OFFICE)).text
    assert note in (await user.apply(MANIFESTS + edit(ROUTE % OFFICE, "80", "81"))).text


@pytest.mark.parametrize("name", ["MODE", "ADMIN_TOKEN"])  # the value of the second is in a secret
async def test_a_commit_waits_if_a_variable_that_is_not_set_would_empty_a_value(user, name):
    text = "name: shop\nservices: {web: {image: 'web:1', environment: {NAME: '${VALUE}', OTHER: '${OPTIONAL}'}}}"
    text = edit(text, "NAME", name)
    (user.directory / ".env").write_text("VALUE=abc")
    await user.compose_up(text)
    await user.fabric.follow()
    said = await user.git(text)
    assert (said.is_applied, user.fabric.app.git.phase) == (False, "Waiting")
    assert "VALUE" in said.text
    assert "--env-file" in said.text
    await user.fabric.ctl("app", "approve", "shop", user.fabric.app.git.commit.id, "--no-wait")
    state = await user.fabric.poll()
    assert (state.phase, "the variable VALUE is not set" in state.message) == ("Applied", True)
    assert (await user.git(edit(text, "web:1", "web:2"))).is_applied


async def test_a_commit_reports_that_a_mounted_directory_has_gone(user):
    said = await user.git("name: shop\nservices: {web: {image: 'web:1', volumes: ['./site:/site:ro']}}")
    assert (said.is_applied, "site does not exist, so an empty directory is mounted" in said.text) == (True, True)


async def test_a_direct_write_to_a_resource_of_an_app_keeps_its_owner(user):
    await user.app_apply(CACHE)
    said = await user.apply(edit(CACHE, "cache:1", "cache:2"))
    assert "belongs to app shop, whose next deployment undoes this change" in said.text
    assert (await user.client(edit(CACHE, "cache:1", "cache:3"), app="")).reasons == {"ChangedOutsideApp"}
    assert "Down" not in await user.fabric.ctl("get", "apps")
    assert (await user.app_apply(CACHE)).is_applied
    assert "whose next deployment creates it again" in await user.fabric.ctl("delete", "workload", "shop-cache")
    await user.app_apply(CACHE)
    assert "it is taken over" in await user.fabric.ctl("apply", "-f", user.write(CACHE), "--take-over")
    assert APP not in user.c.state.workloads["default", "shop-cache"].metadata.labels


async def test_the_plain_api_passes_the_planner(user):
    await another_project(user)
    await user.apply(MANIFESTS + "---\n" + DEPLOYMENT)
    url = f"https://{user.c.coordinator.rpc.http_address}/v1/workloads:apply"
    token = await user.c.api_token((Role.ADMIN, "*"))

    async def post(text, query=""):
        headers = {"Authorization": f"Bearer {token}", "Content-Type": "application/yaml"}
        async with (
            aiohttp.ClientSession() as http,
            http.post(url + query, data=text, headers=headers, ssl=user.tls()) as got,
        ):
            return (await got.json())["outcomes"][0].get("errorReason", ""), got.headers.get("Warning", "")

    assert (await post(CACHE))[0] == "OwnedByAnother"
    assert (await post(POD))[0] == "OtherKind"
    assert (await user.client(POD, app="")).reasons == {"OtherKind"}
    assert "DataDetached: " in (await post(RISKS["a removed mount"].manifests.rpartition("---")[2]))[1]
    assert "TakenOver: " in (await post(CACHE, "?takeOver=true"))[1]


async def test_a_program_changes_a_secret_of_a_project_and_the_project_keeps_it(user):
    (user.directory / "key").write_text("one")
    await user.compose_up("name: shop\nservices: {db: {image: 'db:1', secrets: [key]}}\nsecrets: {key: {file: key}}")
    async with AsyncClient.from_context(config_file=user.c.admin_context) as client:
        (name,) = (each.metadata.name for each in await client.secrets.list(selector=COMPOSE_PROJECT))
        assert (await client.secrets.put(name, {"key": "two"})).metadata.labels[APP] == "shop"
        with pytest.raises(Conflict, match="belongs to the Compose project 'shop'"):
            await client.apply(edit(CACHE, "shop-cache", "shop-db"))
        with pytest.warns(ChangeWarning) as got:
            await client.secrets.delete(name)
    assert {each.message.finding.reason for each in got} == {"ChangedOutsideApp", "DependencyMissing"}


async def test_the_python_client_takes_the_directory_of_a_compose_project(user):
    user.write("services: {db: {image: 'db:${TAG}'}, tool: {image: t, profiles: [tools]}}")
    (user.directory / ".env").write_text("TAG=7")
    (user.directory / "compose.override.yaml").write_text("services: {web: {image: 'web:1'}}")
    async with AsyncClient.from_context(config_file=user.c.admin_context) as client:
        await client.apply(user.directory, app="shop")
        assert user.fabric.images() == {"shop-db": "db:7", "shop-web": "web:1"}
        assert "configured" not in await user.fabric.ctl(
            "compose", "--project-directory", str(user.directory), "-p", "shop", "up", "-d"
        )
        (user.directory / "compose.override.yaml").unlink()
        await client.apply(user.directory, profiles=["tools"], remove_orphans=True)
        assert user.fabric.images() == {"shop-db": "db:7", "shop-tool": "t"}
        (user.directory / "Dockerfile").write_text("FROM scratch")
        user.write("services: {new: {build: .}}")
        with pytest.raises(FailedPrecondition, match="does not build the image of new; nothing was applied"):
            await client.apply(user.directory)


@pytest.mark.parametrize(
    ("service", "is_told"),
    [
        ("{image: 'wiki:2', volumes: ['data:/data']}", True),
        ("{image: 'photos:1', volumes: ['data:/data']}", False),
        ("{image: 'wiki:1', volumes: ['data:/photos']}", False),
    ],
)
async def test_only_a_project_like_the_vanished_one_is_told_to_take_its_name(user, service, is_told):
    text = "services: {app: %s}\nvolumes: {data: {}}"
    await user.compose_up(text % "{image: 'wiki:1', volumes: ['data:/data']}")
    user.directory = Path(shutil.move(user.directory, user.directory.with_name("other")))
    said = await user.compose_up(text % service)
    assert ("add `name: shop`" in said.text, said.is_applied) == (is_told, not is_told)
    await user.fabric.ctl("compose", "-p", "other", "-f", str(user.file), "up", "-d")


async def test_a_namesake_from_another_machine_changes_nothing_until_the_user_has_named_it(user):
    text = "services: {app: {image: 'wiki:1', environment: [SITE=%s], volumes: ['data:/data']}}\nvolumes: {data: {}}"

    def change_machine(name):
        (user.directory.parent / name).mkdir(exist_ok=True)
        user.directory = Path(shutil.move(user.directory, user.directory.parent / name / "shop"))

    await user.compose_up(text % "ann")
    change_machine("second")
    before, said = user.stored(), await user.compose_up(text % "bob")
    assert (said.is_applied, "add -p shop this once" in said.text, user.stored()) == (False, True, before)
    await user.fabric.ctl("compose", "-p", "shop", "-f", str(user.file), "up", "-d")
    said = await user.compose_up(text % "eve")
    assert (said.is_applied, "last applied" in said.text) == (True, False)


@pytest.mark.parametrize("architectures", [["amd64"], ["amd64", "arm64"]])
async def test_a_rollback_does_not_run_a_later_import_of_its_tag(user, architectures):
    async def import_version(number):
        for at, arch in enumerate(architectures):
            digest = f"sha256:{number}{at:063}"
            command = RecordImport("docker.io/library/db:1", arch, digest, configs={digest: arch})
            await user.c.store.propose(command, actor="test")

    await import_version(1)
    await user.compose_up(COMPOSE)
    await import_version(2)
    await user.compose_up(edit(COMPOSE, "    volumes:", "    command: [new]\n    volumes:"))
    said = await user.cli("app", "rollback", "shop", "--no-wait")
    (workload,) = user.stored()[0].values()
    if architectures[1:]:
        assert (said.is_applied, "was imported again since revision 1" in said.text) == (False, True)
    else:
        assert workload.containers[0].image == f"db@sha256:1{0:063}"


async def test_the_secret_of_off_site_snapshots_is_not_deleted(user):
    await user.fabric.ctl(
        "apply", "-f", user.write("{apiVersion: v1, kind: Secret, metadata: {name: copies}, stringData: {a: b}}")
    )
    await user.apply(OFF_SITE)
    assert "first remove it from volume/shop-data" in await user.fabric.ctl("delete", "secret", "copies", code=1)


OPEN_PORT = edit(LOCAL_PORT, "127.0.0.1:", "")
LOGIN_LABELS = "traefik.http.routers.a.middlewares: m, traefik.http.middlewares.m.ipallowlist.sourcerange: %s, traefik"


def site(allowed=""):
    return (SITE % HOST).replace("traefik", LOGIN_LABELS % allowed) if allowed else SITE % HOST


def audiences(user):
    stored = StoredState(user.c.state)
    found = (
        way for kind in ("Ingress", "Service") for e in stored.all(kind, "default") for way in ways_of(e, stored.get)
    )
    return sorted(str(each.audience) for each in found)


async def by_edit(user, kind, old, new):
    (name,) = user.stored()[2 if kind == "ingress" else 3]
    done = await in_thread(user.c.admin_context, "edit", kind, name, variables={"EDITOR": f"sed -i s,{old},{new},"})
    assert done.code == 0, done.err


async def delete_route(user):
    await user.fabric.ctl("delete", "ingress", *user.stored()[2])


UNDONE = {
    "a shorter allow list": (site("10.0.0.0/8"), lambda u: by_edit(u, "ingress", "10.0.0.0/8", "10.1.0.0/16")),
    "a port of one address": (
        edit(LOCAL_PORT, "127.0.0.1", "10.0.0.5"),
        lambda user: by_edit(user, "service", "10.0.0.5", "127.0.0.1"),
    ),
    "a deleted route": (site(), delete_route),
    "a restriction in the console's files": (site(), lambda user: user.console(site("10.0.0.0/8"))),
    "a port that the console's files close": (OPEN_PORT, lambda user: user.console(COMPOSE)),
    "a route that the console's files drop": (
        site(),
        lambda user: user.console(site().partition(", labels")[0] + "}}"),
    ),
}


@pytest.mark.parametrize(("name", "entry"), table(UNDONE, ["compose_up", "client", "git", "down"]))
async def test_unchanged_files_do_not_undo_a_restriction_without_consent(user, name, entry):
    (text, narrow), deploy = UNDONE[name], getattr(user, entry.replace("down", "compose_up"))
    assert (await deploy(text)).is_applied
    opened = audiences(user)
    await narrow(user)
    if entry == "down":
        await user.fabric.ctl("compose", "-f", user.write(text), "down")
    narrowed, text = audiences(user), text.replace(":1", ":2", 1)
    said = await deploy(text)
    assert (said.is_applied, "that undoes" in said.text, audiences(user)) == (False, True, narrowed), said.text
    if entry == "git":
        await user.fabric.ctl("app", "approve", "shop", user.fabric.app.git.commit.id, "--no-wait")
        await user.fabric.poll()
    else:
        await user.fabric.ctl("compose", "-f", user.write(text), "up", "-d", "--allow-wider")
    assert audiences(user) == opened != narrowed
    assert (await deploy(text.replace(":2", ":3", 1))).is_applied


async def test_files_that_have_adopted_a_restriction_can_lift_it(user):
    await user.compose_up(site())
    await user.console(site("10.0.0.0/8"))
    assert (await user.compose_up(site("10.0.0.0/8"))).is_applied
    said = await user.compose_up(site())
    assert (said.is_applied, "opens a.example to anyone, and not only to 10.0.0.0/8" in said.text) == (True, True)


async def test_a_route_returns_after_compose_down_without_consent(user):
    await user.compose_up(site())
    await user.fabric.ctl("compose", "-f", str(user.file), "down")
    assert ((await user.compose_up(site())).is_applied, audiences(user)) == (True, ["anyone"])


@pytest.mark.parametrize(
    ("earlier", "later"),
    [
        (OPEN_PORT, COMPOSE),
        (OPEN_PORT, LOCAL_PORT),
        (site("10.0.0.0/8"), site("10.1.0.0/16")),
        (site(), site().partition(", labels")[0] + "}}"),
    ],
)
async def test_a_rollback_can_keep_closed_what_it_would_open(user, earlier, later):
    await user.compose_up(earlier)
    await user.compose_up(later.replace(":1", ":2", 1))
    closed = audiences(user)
    assert not (await user.cli("app", "rollback", "shop", "--no-wait")).is_applied
    said = await user.fabric.ctl("app", "rollback", "shop", "--no-wait", "--keep-closed")
    (workload,) = user.stored()[0].values()
    assert (workload.containers[0].image[-2:], audiences(user)) == (":1", closed)
    assert "the rollback leaves the audience of" in said


async def test_a_rollback_that_only_moves_a_port_needs_no_consent(user):
    await user.compose_up(OPEN_PORT)
    await user.compose_up(edit(OPEN_PORT, "5432:", "6432:"))
    assert (await user.cli("app", "rollback", "shop", "--no-wait")).is_applied


async def test_a_rollback_does_not_bring_back_a_removed_password_unasked(user):
    route = ROUTE % ", basicAuth: {secret: login}"
    for name in ("eve", "ada"):
        secret = f"{{apiVersion: v1, kind: Secret, metadata: {{name: login}}, stringData: {{auth: '{name}:{{SHA}}x'}}}}"
        assert (await user.app_apply(f"{MANIFESTS}{route}\n---\n{secret}")).is_applied
    before = user.stored()[4]
    assert "the earlier passwords of secret/login" in (await user.cli("app", "rollback", "shop", "--no-wait")).text
    await user.fabric.ctl("app", "rollback", "shop", "--no-wait", "--keep-closed")
    assert user.stored()[4] == before


async def test_some_services_do_not_make_the_console_undo_its_own_restriction(user):
    def files(allowed, tag):
        return site(allowed)[:-1] + f", db: {{image: 'db:{tag}'}}}}"

    await user.compose_up(files("", 1))
    await user.console(files("10.0.0.0/8", 1))
    await user.fabric.ctl("compose", "-f", user.write(files("", 2)), "up", "-d", "db")
    said = await user.console(files("", 3))
    assert (said.reasons, audiences(user)) == ({"ReachWidened"}, ["10.0.0.0/8"])


async def test_a_service_does_not_open_another_that_was_not_selected(user):
    def files(allowed):
        labels = f"traefik.http.middlewares.m.ipallowlist.sourcerange: {allowed}"
        web = (SITE % HOST).replace("traefik", "traefik.http.routers.a.middlewares: m, traefik")
        return web[:-1] + f", db: {{image: 'db:1', labels: {{{labels}}}}}}}"

    await user.compose_up(files("10.0.0.0/8"))
    await user.cli("compose", "-f", user.write(files("0.0.0.0/0")), "up", "-d", "db")
    assert audiences(user) == ["10.0.0.0/8"]


async def test_a_deployment_of_another_service_does_not_forget_a_deleted_route(user):
    text = site()[:-1] + ", db: {image: 'db:1'}}"
    await user.compose_up(text)
    await delete_route(user)
    await user.fabric.ctl("compose", "-f", user.write(text.replace("db:1", "db:2")), "up", "-d", "db")
    assert ((await user.compose_up(text)).is_applied, audiences(user)) == (False, [])
