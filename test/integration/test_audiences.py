"""An audience belongs to its host, and no way around it opens without consent. The coordinator has no nodes."""

import json
import re
import shutil
from pathlib import Path

import pytest

from cloudless.api.v1 import app_pb2, ingress_pb2
from cloudless.client import AsyncClient
from cloudless.coordinator.access.secrets.encryption import Envelope
from cloudless.coordinator.apps.core import audiences, former_routes, members
from cloudless.coordinator.apps.domains import api
from cloudless.coordinator.apps.offsite.backups import backup_of
from cloudless.coordinator.core.schemas import SCHEMA
from cloudless.core.service import Service, ServicePort, ServiceSpec
from cloudless.core.spec import Metadata
from cloudless.errors import FailedPrecondition
from cloudless.exposure.hosts import HostAudience
from cloudless.resources.app.model import App
from cloudless.testing.ctl import in_thread
from cloudless.testing.deploying_user import user as user
from cloudless.testing.soak import table

ADD = ("domain", "add", "shop", "a.example", "--no-wait")
LOGIN = {"cloudless.dev/login-users": "ada"}


def web(host="", **fields):
    labels = {f"traefik.http.routers.{host[0]}.rule": f"Host(`{host}`)"} if host else {}
    return {"image": "web:1", "expose": [80], "volumes": ["data:/data"], **fields} | {
        "labels": labels | fields.get("labels", {})
    }


def project(name="shop", volume=None, **services):
    text = f"services: {json.dumps(services)}\nvolumes: {json.dumps({'data': volume or {'name': 'pages'}})}\n"
    return f"name: {name}\n{text}" if name else text


async def run(user, *words):
    return await in_thread(user.c.admin_context, *words)


async def exposed(user):
    items = json.loads((await run(user, "exposure", "-o", "json")).out)["items"]
    return {item["address"]: item["openTo"] for item in items if item.get("name")}


async def problems(user):
    return await user.fabric.ctl("describe", "ingress", user.hosts()["a.example"])


async def up(user, text, *flags):
    return await user.cli("compose", "-f", user.write(text), "up", "-d", *flags)


async def restricted(user, text):
    assert (await user.compose_up(text)).is_applied
    await user.fabric.ctl(*ADD, "--user", "ada")


def saved(user):
    state, envelope = user.c.state, Envelope.of(user.c.coordinator.keyring)
    return backup_of(state, envelope, state.table(App)["default", "shop"], members.resources_in(state, "default"))


async def delete(user):
    return await user.fabric.ctl("app", "delete", "shop")


@pytest.mark.parametrize("entry", ["compose_up", "client", "console"])
async def test_a_login_outlives_its_app(user, entry):
    await restricted(user, project(web=web("a.example")))
    assert "a.example stops answering, and stays restricted to ada" in await delete(user)
    row = (await user.fabric.ctl("domain", "list")).splitlines()[1]
    assert "nothing (remembered)" in row
    assert row.endswith(" -"), "the fabric does not know whether a command or a file set a remembered audience"
    said = await getattr(user, entry)(project(web=web("a.example")))
    assert (said.is_applied, await exposed(user)) == (True, {"a.example": "ada"}), said.text
    assert "a.example admits only ada" in said.text


async def test_a_renamed_directory_keeps_the_login_and_is_not_said_to_have_new_volumes(user):
    text = project("", web=web("a.example"))
    await restricted(user, text)
    await user.fabric.ctl("compose", "-f", str(user.file), "down")
    user.directory = Path(shutil.move(user.directory, user.directory.with_name("other")))
    assert "would be a new project, with the existing data of pages" in (await user.compose_up(text)).text
    await user.cli("compose", "-f", user.write(text), "-p", "other", "up", "-d")
    assert await exposed(user) == {"a.example": "ada"}


async def test_an_ingress_of_no_app_gets_the_audience_of_its_host(user):
    await restricted(user, project(web=web()))
    await delete(user)
    rules = "{rules: [{host: a.example, service: other, port: 80}]}"
    await user.apply(f"{{apiVersion: cloudless.dev/v1, kind: Ingress, metadata: {{name: site}}, spec: {rules}}}")
    assert await exposed(user) == {"a.example": "ada"}


@pytest.mark.parametrize("how", ["remove", "anyone"])
async def test_an_audience_ends_when_somebody_removes_it(user, how):
    await restricted(user, project(web=web("a.example")))
    if how == "anyone":
        await user.fabric.ctl(*ADD, "--anyone")
    await delete(user)
    if how == "remove":
        await user.fabric.ctl("domain", "remove", "shop", "a.example")
    await user.compose_up(project(web=web("a.example")))
    assert (await exposed(user), len(user.c.state.table(HostAudience))) == ({"a.example": "anyone"}, 0)


async def test_another_namespace_is_warned_and_learns_nothing(user):
    await restricted(user, project(web=web("a.example")))
    await delete(user)
    said = await up(user, project(web=web("a.example")), "-n", "other")
    assert "the restriction that this host had in another namespace does not apply here" in said.text
    assert re.findall(r"\bada\b|\bdefault\b(?! protection)", said.text) == []


async def test_what_an_earlier_release_remembered_in_the_app_outlives_it_too(user, monkeypatch):
    with monkeypatch.context() as earlier:
        earlier.setattr(audiences, "to_remember", lambda *_, **__: ())
        earlier.setattr(former_routes, "REVISIONS_SCHEMA", SCHEMA)
        await restricted(user, project(web=web("a.example")))
        await user.fabric.ctl("compose", "-f", str(user.file), "down")
        assert (len(user.fabric.app.former_routes), len(user.c.state.table(HostAudience))) == (1, 0)
    await delete(user)
    await user.compose_up(project(web=web("a.example")))
    assert await exposed(user) == {"a.example": "ada"}


async def test_a_backup_has_the_audience_of_a_route_that_is_down(user):
    await restricted(user, project(web=web("a.example"), db={"image": "db:1"}))
    await user.fabric.ctl("compose", "-f", str(user.file), "down", "web")
    backup = saved(user)
    assert [list(one.ingress.spec.login.users) for one in backup.resources if one.HasField("ingress")] == [["ada"]]


SECOND_WAYS = {
    "a port": project(web=web(ports=["8080:80"])),
    "a host": project(web=web("b.example")),
    "a service on its volume": project(web=web(), files=web("b.example", image="files:1")),
}


@pytest.mark.parametrize(("name", "entry"), table(SECOND_WAYS, ["compose_up", "client", "console", "git"]))
async def test_a_second_way_in_needs_consent_once(user, name, entry):
    deploy, text = getattr(user, entry), SECOND_WAYS[name]
    await deploy(project(web=web()))
    await user.fabric.ctl(*ADD, "--user", "ada")
    said = await deploy(text)
    assert (said.is_applied, await exposed(user)) == (False, {"a.example": "ada"})
    assert "to anyone, although a.example admits only ada" in said.text
    if entry == "git":
        await user.fabric.ctl("app", "approve", "shop", user.fabric.app.git.commit.id, "--no-wait")
        await user.fabric.poll()
    else:
        assert (await up(user, text, "--allow-wider")).is_applied
        await user.fabric.ctl("compose", "-f", str(user.file), "down")
    said = await (user.git if entry == "git" else user.compose_up)(text.replace("web:1", "web:2"))
    assert (said.is_applied, "although" in said.text + await problems(user)) == (True, False), said.text
    assert "anyone" in (await exposed(user)).values()


@pytest.mark.parametrize(
    "text",
    [
        project(web=web("b.example")),
        project("blog", {"name": "pages", "external": True}, site=web("b.example")),
        project("blog", site=web("b.example", volumes=[]), db={"image": "db:1", "volumes": ["data:/data"]}),
    ],
)
@pytest.mark.parametrize("labels", [{}, LOGIN])
async def test_the_data_of_a_deleted_app_is_not_served_under_another_host(user, text, labels):
    await user.compose_up(project(web=web("a.example", labels=labels)))
    if not labels:
        await user.fabric.ctl(*ADD, "--user", "ada")
    await delete(user)
    said = await user.compose_up(text)
    assert (said.is_applied, "although a.example admitted only ada" in said.text) == (False, True), said.text
    assert await exposed(user) == {}


async def test_new_volumes_are_not_the_data_of_a_deleted_app(user):
    await user.compose_up(project(web=web("a.example", labels=LOGIN)))
    await user.fabric.ctl("app", "delete", "shop", "--volumes")
    assert (await user.compose_up(project(web=web("a.example")))).is_applied


@pytest.mark.parametrize("labels", [{}, LOGIN])
async def test_files_do_not_replace_a_login_that_was_set_by_hand_unasked(user, labels):
    await restricted(user, project(web=web("a.example", labels=labels)))
    said = await user.compose_up(project(web=web("a.example", labels={"cloudless.dev/login-users": "eve"})))
    assert (said.is_applied, await exposed(user)) == (False, {"a.example": "ada"}), said.text
    assert (await user.compose_up(project(web=web("a.example", labels=LOGIN)))).is_applied


async def test_a_restore_brings_back_the_audience_and_the_ways_that_were_agreed(user):
    await restricted(user, project(web=web()))
    await user.fabric.ctl("domain", "add", "shop", "b.example", "--anyone", "--no-wait")
    await up(user, project(web=web(ports=["8080:80"])), "--allow-wider")
    backup, before = saved(user), await exposed(user)
    await delete(user)
    for is_remembered in (True, False):
        async with AsyncClient.from_context(config_file=user.c.admin_context) as client:  # as `AppRestore.run` does
            request = app_pb2.ApplyAppRequest(metadata=backup.metadata, content=backup.content)
            await client.call(app_pb2.PutAppRequest(metadata=backup.metadata), app_pb2.PutAppResponse)
            for route in (resource.ingress for resource in backup.resources if resource.HasField("ingress")):
                await client.call(route, ingress_pb2.PutIngressResponse)
            await client.call(request, app_pb2.ApplyAppResponse)
        assert await exposed(user) == before, is_remembered
        await delete(user)
        await user.fabric.ctl("domain", "remove", "shop", "a.example")


async def test_manifests_of_no_app_need_consent_unless_they_state_the_restriction_too(user):
    head = "---\n{apiVersion: cloudless.dev/v1, kind: %s, metadata: {name: web}, spec: {%s}}\n"
    route = head % ("Ingress", "rules: [{host: a.example, service: web, port: 80}], allowFrom: [10.0.0.0/8]")
    workload = head % ("Workload", "containers: [{name: main, image: 'web:1'}]")
    service = head % ("Service", "workload: web, ports: [{port: 80%s}]")
    assert (await user.apply(workload + service % "" + route)).is_applied
    assert not (await user.apply(service % ", nodePort: 30080")).is_applied
    assert (await user.apply(service % ", nodePort: 30080" + route)).is_applied


async def test_a_second_service_or_a_changed_selector_needs_consent_in_the_python_client(user):
    await restricted(user, project(web=web()))
    ports = (ServicePort(port=80, node_port=30080),)
    side = Service(Metadata("side", "default"), ServiceSpec(workload="shop-web", ports=ports))
    async with AsyncClient.from_context(config_file=user.c.admin_context) as client:
        await client.resources(Service).put(Service(side.metadata, ServiceSpec(workload="other", ports=ports)))
        with pytest.raises(FailedPrecondition, match="port 30080 opens service web to anyone"):
            await client.resources(Service).put(side)
        await client.resources(Service).put(side, allow_wider=True)
    assert "although" not in await problems(user)


async def test_files_that_state_both_are_deployed_but_a_commit_waits(user):
    first = await user.git(project(web=web("a.example", labels=LOGIN)))
    both = project(web=web("a.example", labels=LOGIN, ports=["8080:80"]))
    assert (first.is_applied, (await user.git(both)).is_applied, user.fabric.app.git.phase) == (True, False, "Waiting")
    said = await user.compose_up(both)
    assert (said.is_applied, "warning: port 8080 opens service web to anyone" in said.text) == (True, True)
    await delete(user)
    said = await user.compose_up(both)
    assert (said.is_applied, "although" in said.text + await problems(user)) == (True, False)


async def test_a_port_that_was_there_before_the_login_is_a_problem_but_fails_no_deployment(user):
    text = project(web=web(ports=["8080:80"]))
    await restricted(user, text)
    await user.fabric.ctl("compose", "-f", str(user.file), "down")
    assert (await user.compose_up(text)).is_applied
    assert "port 8080 opens service web to anyone, although a.example admits only ada" in await problems(user)
    await user.compose_up(project(web=web()))
    assert not (await user.compose_up(text)).is_applied


async def test_a_service_that_was_open_before_the_login_returns_after_its_own_down(user):
    text = project(web=web("a.example"), files=web("b.example", image="files:1"))
    await restricted(user, text)
    await user.fabric.ctl("compose", "-f", str(user.file), "down", "files")
    await user.fabric.ctl("compose", "-f", user.write(text.replace("web:1", "web:2")), "up", "-d", "web")
    said = await user.compose_up(text)
    assert (said.is_applied, await exposed(user)) == (True, {"a.example": "ada", "b.example": "anyone"}), said.text


async def test_a_rollback_does_not_give_restricted_data_to_an_open_service(user):
    await user.compose_up(project(web=web(), files=web("b.example", image="files:1")))
    await up(user, project(web=web(), files=web("b.example", image="files:1", volumes=[])), "--erase-data")
    await user.fabric.ctl(*ADD, "--user", "ada", "--service", "web")
    said = await user.cli("app", "rollback", "shop", "--no-wait")
    assert (said.is_applied, "b.example opens the data of volume pages" in said.text) == (False, True)
    await user.fabric.ctl("app", "rollback", "shop", "--no-wait", "--keep-closed")
    assert not user.stored()[0]["shop-files"].volumes


async def test_a_path_that_still_admits_a_removed_network_is_named(user):
    assert (await user.compose_up(project(web=web()))).is_applied
    await user.fabric.ctl(*ADD, "--network", "10.9.0.0/24")
    rules = "{rules: [{host: a.example, path: /api, service: web, port: 80}]}"
    await user.apply(f"{{apiVersion: cloudless.dev/v1, kind: Ingress, metadata: {{name: api}}, spec: {rules}}}")
    said = await user.fabric.ctl(*ADD, "--network", "10.8.0.0/24", "--replace")
    assert (await exposed(user))["a.example/api"].startswith("10.9.0.0/24")
    assert "warning: a.example/api still admits 10.9.0.0/24" in said
    assert "cloudlessctl edit ingress api -n default" in said


async def test_domain_add_changes_only_what_it_is_asked_to(user):
    await restricted(user, project(web=web(), docs={"image": "docs:1"}))
    assert "still admitted: ada; to admit only those that you name" in await user.fabric.ctl(*ADD, "--user", "carol")
    said = await user.fabric.ctl(*ADD, "--service", "docs", "--port", "81")
    assert "a.example is open to ada, carol, and leads to service docs, port 81" in said
    assert "no longer in the audience: ada" in await user.fabric.ctl(*ADD, "--remove-user", "Ada")
    for name, cause in (("carol", "nobody could log in"), ("eve", "eve is no user of a.example")):
        assert cause in (await run(user, *ADD, "--remove-user", name)).err
    assert "no longer in the audience: carol" in await user.fabric.ctl(*ADD, "--user", "bob", "--replace")
    await user.c.call("PutDomain", name="shop", host="a.example", users=["dan"])  # as a released client does
    assert await exposed(user) == {"a.example": "dan"}


async def test_a_removed_user_leaves_every_path_of_the_host(user):
    rule = {"traefik.http.routers.p.rule": "Host(`a.example`) && PathPrefix(`/api`)"}
    await user.compose_up(project(web=web("a.example", labels=rule)))
    await user.fabric.ctl(*ADD, "--user", "ada,bob")
    await user.fabric.ctl(*ADD, "--remove-user", "bob")
    assert await exposed(user) == {"a.example": "ada", "a.example/api": "ada"}


@pytest.mark.parametrize("agrees", [False, True])
async def test_a_terminal_is_asked_before_a_guess_is_published(user, monkeypatch, agrees):
    asked = []
    monkeypatch.setattr("cloudless.ctl.commands.domain._is_terminal", lambda: True)
    monkeypatch.setattr(
        "cloudless.ctl.terminal.questions.agrees", lambda _, text: asked.append((text, user.hosts())) or agrees
    )
    await user.compose_up(project(web=web()))
    done = await run(user, *ADD, "--anyone")
    assert asked == [
        ("a.example will lead to service web, port 80, and be open to anyone. Type yes to publish it.", {})
    ]
    assert (done.code == 0, bool(user.hosts())) == (agrees, agrees)


async def test_a_script_is_told_the_guess_which_prefers_an_image_port_to_a_database(user, monkeypatch):
    monkeypatch.setattr(api, "_image_ports", lambda *_: {"shop-web": 8000, "shop-db": 5432})
    await user.compose_up(project(web={"image": "web:1"}, db={"image": "db:1", "expose": [5432]}))
    assert "note: a.example will lead to service web, port 8000" in await user.fabric.ctl(*ADD, "--anyone")
    assert "will lead" not in await user.fabric.ctl(*ADD, "--user", "ada")


@pytest.mark.parametrize(
    "words",
    [("app", "rollback", "shop", "--no-wait"), ("domain", "add", "shop", "b.example", "--no-wait", "--anyone")],
    ids=["rollback", "domain"],
)
async def test_consent_outside_a_deployment_does_not_agree_to_an_older_bypass(user, words):
    for image in ("web:1", "web:2"):
        assert (await up(user, project(web=web(ports=["8080:80"], image=image)))).is_applied
    await user.fabric.ctl(*ADD, "--user", "ada")
    await user.fabric.ctl(*words, "--allow-wider")
    assert (await up(user, project(web=web()))).is_applied
    assert not (await up(user, project(web=web(ports=["8080:80"])))).is_applied
