"""Each way to a bad state gets the same finding, on a coordinator in this process."""

import pkgutil

import pytest

from cloudless.api.v1 import ingress_pb2
from cloudless.client import AsyncClient
from cloudless.coordinator.network.ingress.backends import Backends
from cloudless.coordinator.workloads.core.reconcile import Plan
from cloudless.core.service import Service
from cloudless.errors import InvalidArgument
from cloudless.resources.ingress.model import Ingress, IngressProblem
from cloudless.resources.networkpolicy.model import NetworkPolicy
from cloudless.testing.ctl import in_thread
from cloudless.testing.deploying_user import user as user

DB = "  db: {image: 'postgres:16', volumes: ['rows:/data']}\n"
SHOP = "name: shop\nvolumes: {rows: {}}\nservices:\n" + DB
TWICE = SHOP.replace("volumes: ['rows", "scale: 2, volumes: ['rows")
SHARED = "run the same program on volume"
ENTRY_POINTS = ["apply", "compose_up", "client", "console", "git"]
HEAD = "---\napiVersion: cloudless.dev/v1\n"
NATIVE = f"""{HEAD}kind: Workload
metadata: {{name: other}}
spec:
  volumes: [{{name: a, persistent: {{name: shop-rows}}}}]
  containers: [{{name: main, image: 'postgres:17', volumeMounts: [{{name: a, mountPath: /pg}}]}}]
"""
AUTOSCALER = f"""{HEAD}kind: Autoscaler
metadata: {{name: db}}
spec: {{workload: shop-db, minReplicas: 1, maxReplicas: 3, metrics: [{{resource: cpu, utilization: 50}}]}}
"""
EXTERNAL = "name: copy\nvolumes: {rows: {external: true, name: shop-rows}}\nservices:\n" + DB


async def run(user, *words, stdin=""):
    return await in_thread(user.c.admin_context, *words, stdin=stdin)


async def problems(user):
    return (await run(user, "doctor")).out


@pytest.mark.parametrize("entry", ENTRY_POINTS)
@pytest.mark.parametrize(
    "text",
    [
        TWICE,
        SHOP + DB.replace("db:", "tuned:").replace("volumes", "command: [postgres, -N, '9'], volumes"),
        SHOP + DB.replace("db:", "wrapped:").replace("volumes", "command: [sh, -c, 'id; exec postgres'], volumes"),
    ],
    ids=["replicas", "a copy with other options", "a copy behind a shell"],
)
async def test_files_do_not_give_a_volume_a_second_writer(user, entry, text):
    await getattr(user, entry)(SHOP)
    before = user.stored()
    said = await getattr(user, entry)(text)
    assert (said.is_applied, user.stored(), said.text.count(SHARED)) == (False, before, 1), said.text
    assert entry != "git" or user.fabric.app.git.phase == "Waiting"
    allowed = await getattr(user, entry)(text.replace("rows: {}", "rows: {x-cloudless: {writers: many}}"))
    assert (allowed.is_applied, SHARED in allowed.text) == (True, False), allowed.text


@pytest.mark.parametrize(
    ("words", "stdin"),
    [
        (["scale", "shop-db", "--replicas", "2"], ""),
        (["compose", "-f", "FILE", "up", "-d", "--scale", "db=2"], ""),
        (["compose", "-f", "FILE", "run", "-d", "db"], ""),
        (["apply", "-f", "-"], NATIVE),
        (["apply", "-f", "-"], AUTOSCALER),
        (["apply", "-f", "-"], EXTERNAL),
    ],
    ids=["scale", "--scale", "run", "a manifest", "an autoscaler", "another project"],
)
async def test_commands_do_not_give_a_volume_a_second_writer(user, words, stdin):
    await user.compose_up(SHOP)
    before = user.stored()
    done = await run(user, *(str(user.file) if word == "FILE" else word for word in words), stdin=stdin)
    assert (done.code, SHARED in done.out + done.err, user.stored()) == (1, True, before), done


@pytest.mark.parametrize(
    "text",
    [
        TWICE.replace("rows:/data", "rows:/data:ro"),
        SHOP + DB.replace("db:", "dump:").replace("volumes", "command: [pg_dump], volumes"),
        SHOP + DB.replace("db:", "files:").replace("postgres", "nginx"),
        SHOP + DB.replace("db:", "files:").replace("postgres", "nginx").replace("volumes", "scale: 2, volumes"),
        SHOP + DB.replace("db:", "dump:").replace("volumes", "command: [sh, -c, 'pg_dump -U postgres'], volumes"),
        SHOP
        + "".join(
            f"  {name}: {{image: 'node:22', command: [node, {name}], volumes: ['rows:/app']}}\n" for name in "ab"
        ),
    ],
    ids=[
        "readers",
        "another command",
        "another image",
        "two web servers",
        "a client in a shell",
        "two scripts of one interpreter",
    ],
)
async def test_readers_and_other_programs_may_share_a_volume(user, text):
    await user.compose_up(SHOP)
    said = await user.compose_up(text)
    assert (said.is_applied, "warning" in said.text) == (True, False), said.text


async def test_several_writers_stay_and_are_a_problem_until_the_volume_allows_them(user):
    first = await user.compose_up(TWICE)
    assert (first.is_applied, SHARED in first.text) == (False, True)
    await user.fabric.ctl("compose", "-f", str(user.file), "up", "-d", "--erase-data")
    for text in (TWICE.replace("scale: 2", "scale: 3"), TWICE.replace("postgres:16", "pgvector:16")):
        said = await user.compose_up(text)
        assert (said.is_applied, SHARED in said.text) == (True, False)
    await user.fabric.ctl("compose", "-f", str(user.file), "down")
    assert (await user.compose_up(TWICE)).is_applied
    assert SHARED in await problems(user)
    await user.compose_up(TWICE.replace("rows: {}", "rows: {x-cloudless: {writers: many}}"))
    assert SHARED not in await problems(user)


async def test_a_claim_that_is_read_write_many_may_have_several_writers(user):
    text = """apiVersion: v1
kind: PersistentVolumeClaim
metadata: {name: shop-rows, annotations: {a: b}}
spec: {accessModes: [ReadWriteMany], resources: {requests: {storage: 1Gi}}}
"""
    assert (await run(user, "apply", "-f", "-", stdin=text + NATIVE)).code == 0
    done = await run(user, "scale", "other", "--replicas", "2")
    assert (done.code, done.err) == (0, "")


SITE = "name: shop\nservices:\n  web: {image: 'web:1', expose: [80]}\n  db: {image: 'db:1'}\n"
RENAMED = SITE.replace("  web:", "  site:")
DEAD = "a.example gets no answer"


async def add_domain(user, *flags):
    await user.fabric.ctl("domain", "add", "shop", "a.example", "--no-wait", "--user", "ada", *flags)


def backend(user):
    """Returns the workload and the container's port that the domain leads to, and its users."""
    spec = user.stored()[2][user.hosts()["a.example"]]
    service = user.c.state.table(Service)["default", spec.rules[0].service].spec
    (port,) = (port for port in service.ports if str(port.port) == spec.rules[0].port)
    return service.workload, port.target_port or str(port.port), len(spec.login.users)


@pytest.mark.parametrize("entry", ENTRY_POINTS)
@pytest.mark.parametrize("port", ["80", "9000"])
async def test_a_domain_follows_a_renamed_service(user, entry, port):
    await getattr(user, entry)(SITE)
    await add_domain(user, "--service", "web", "--port", port)
    said = await getattr(user, entry)(RENAMED)
    assert (said.is_applied, "a.example now leads to" in said.text, DEAD in said.text) == (True, True, False), said.text
    assert ("keeps login" in said.text, backend(user)) == (False, ("shop-site", port, 1))
    await user.fabric.ctl("app", "rollback", "shop", "--no-wait")
    assert backend(user) == ("shop-web", port, 1)


async def test_a_domain_follows_a_service_that_is_renamed_while_its_app_is_down(user):
    text = SITE.replace("[80]", "[80], networks: [front]") + "networks: {front: {}}\n"
    await user.compose_up(text)
    await add_domain(user)
    await user.fabric.ctl("compose", "-f", str(user.file), "down")
    assert (await user.compose_up(text.replace("  web:", "  site:"))).is_applied
    assert backend(user) == ("shop-site", "80", 1)
    policy = user.c.state.table(NetworkPolicy)["default", user.hosts()["a.example"]]
    assert "site" in policy.spec.selector.match_labels.values()


async def test_a_domain_keeps_its_port_when_the_files_stop_declaring_it(user):
    await user.compose_up(SITE)
    await add_domain(user)
    assert DEAD not in (await user.compose_up(SITE.replace(", expose: [80]", ""))).text
    assert backend(user) == ("shop-web", "80", 1)


BREAKING = {
    "another program in its place": SITE.replace("web: {image: 'web:1'", "admin: {image: 'adminer:1'"),
    "the same image in another role": RENAMED.replace("[80]", "[80], environment: [ROLE=admin]"),
    "the same image with other files": RENAMED.replace("[80]", "[80], volumes: ['admin:/srv']")
    + "volumes: {admin: {}}",
    "two successors": RENAMED + "  other: {image: 'web:1', expose: [80]}\n",
    "another port": SITE.replace("[80]", "[81]"),
    "no replicas": SITE.replace("[80]", "[80], scale: 0"),
}


@pytest.mark.parametrize("text", BREAKING.values(), ids=BREAKING)
async def test_a_commit_that_leaves_a_domain_without_its_service_waits(user, text):
    await user.git(SITE)
    await add_domain(user)
    said = await user.git(text)
    assert (user.fabric.app.git.phase, DEAD in said.text) == ("Waiting", True), said.text
    assert backend(user) == ("shop-web", "80", 1)


async def test_up_with_wait_fails_while_a_domain_has_no_service_and_the_repair_works(user, monkeypatch):
    for name in ("available", "gone"):
        monkeypatch.setattr(f"cloudless.ctl.resources.workload.wait.{name}", lambda *_, **__: None)
    await user.compose_up(SITE)
    await add_domain(user)
    up = ("compose", "-f", user.write(BREAKING["another program in its place"]), "up", "--wait", "--remove-orphans")
    refused = await run(user, *up)
    assert ("would get no answer" in refused.err, backend(user)) == (True, ("shop-web", "80", 1))
    done = await run(user, *up, "--erase-data")
    assert (done.code, DEAD in done.err) == (1, True), done
    assert user.fabric.app.current.watched_routes == (user.hosts()["a.example"],)
    assert (await run(user, *up)).code == 1
    repair = done.err.partition("run `cloudlessctl ")[2].partition("`")[0].replace("NAME", "admin")
    await user.fabric.ctl(*repair.split(), "--no-wait")
    assert backend(user) == ("shop-admin", "80", 1)
    assert (await run(user, *up)).code == 0


async def test_deleting_or_emptying_a_routed_workload_by_hand_names_the_host(user):
    await user.compose_up(SITE)
    await add_domain(user)
    assert DEAD in (await run(user, "scale", "shop-web", "--replicas", "0")).err
    await user.compose_up(SITE)
    assert DEAD in (await run(user, "delete", "workload/shop-web")).err


async def test_what_a_commit_opens_is_a_problem_for_the_channels(user):
    await user.git(SITE)
    assert "since commit" not in await problems(user)
    said = await user.git(SITE.replace("expose: [80]", "ports: ['8080:80']"))
    assert (said.is_applied, "opens port 8080 to anyone" in said.text) == (True, True), said.text
    assert "opens port 8080 to anyone" in await problems(user)
    await user.git(SITE)
    assert "since commit" not in await problems(user)


def ingresses(count, *, taken=None):
    hosts = [f"site{number}.example" for number in range(count)]
    hosts[count // 2] = taken or hosts[count // 2]
    return "".join(
        f"{HEAD}kind: Ingress\nmetadata: {{name: s{number}}}\nspec: {{rules: [{{host: {host}, service: shop-web}}]}}\n"
        for number, host in enumerate(hosts)
    )


async def test_many_ingresses_are_one_entry_of_the_log_and_a_refused_one_spares_the_others(user):
    await user.compose_up(SITE)
    done = await run(user, "apply", "-f", "-", stdin=ingresses(40))
    assert (done.code, done.out.count(" created")) == (0, 40), done
    assert len({record.revision for record in user.c.state.table(Ingress).values()}) == 1
    done = await run(user, "apply", "-f", "-", stdin=ingresses(42, taken="site0.example"))
    assert (done.code, "ingress s0 already has the path" in done.err, len(user.hosts())) == (1, True, 42), done


async def test_a_batch_of_ingresses_stays_in_the_namespace_that_it_names(user):
    put = {"metadata": {"name": "a", "namespace": "other"}, "spec": {"rules": [{"host": "a.example", "service": "a"}]}}
    async with AsyncClient.from_context(config_file=user.c.admin_context) as client:
        with pytest.raises(InvalidArgument, match="must be in namespace default"):
            await client.call(ingress_pb2.ApplyIngressesRequest(ingresses=[put]), ingress_pb2.ApplyIngressesResponse)


async def test_the_work_of_a_deployment_does_not_grow_with_its_namespace(user, monkeypatch):
    """It counts the records that the coordinator reads or sends."""
    read = []
    for name in ("rpc.records.listing.Query.matches", "fsm.changes._resource"):
        real = pkgutil.resolve_name(f"cloudless.coordinator.{name}")
        monkeypatch.setattr(f"cloudless.coordinator.{name}", lambda *args, real=real: read.append(1) or real(*args))
    monkeypatch.setattr("cloudless.coordinator.apps.updates.trial_loop.TrialLoop._plan", lambda *_: Plan())

    async def work(apps):
        for number in apps:
            await run(
                user,
                "compose",
                "-p",
                f"other{number}",
                "-f",
                user.write(SITE + DB.replace("db:", "pg:") + "volumes: {rows: {}}"),
                "up",
                "-d",
            )
        read.clear()
        assert (await run(user, "plan", "-f", user.write(SHOP.replace(":16", ":17")))).code == 0
        return len(read)

    monkeypatch.delattr("cloudless.coordinator.apps.core.members.Namespace._names")  # only a scan needs it
    await user.compose_up(SHOP)
    assert await work(range(1)) == await work(range(1, 5))


async def test_the_remedy_for_a_local_directory_allows_its_writers(user):
    text = "name: shop\nservices:\n  web:\n    image: 'web:1'\n    volumes: ['./uploads:/uploads']\n"
    await user.compose_up(text)
    refused = await user.compose_up(text + "    scale: 2\n")
    assert not refused.is_applied
    setting = refused.text.partition("give the service `")[2].partition("`")[0]
    said = await user.compose_up(f"{text}    scale: 2\n    {setting}\n")
    assert (said.is_applied, "same program" in said.text) == (True, False), said.text


async def test_an_app_can_return_from_a_commit_to_its_several_writers(user):
    await user.fabric.ctl("compose", "-f", user.write(TWICE), "up", "-d", "--erase-data")
    await user.fabric.follow()
    assert (await user.git(SHOP.replace(":16", ":17"))).is_applied
    await user.fabric.ctl("app", "rollback", "shop", "--no-wait")
    assert user.stored()[0]["shop-db"].replicas == 2


@pytest.mark.parametrize("words", [["compose", "-f", "FILE", "down"], ["scale", "shop-db", "--replicas", "0"]])
async def test_a_pause_does_not_let_a_second_writer_in(user, words):
    await user.compose_up(SHOP)
    await user.fabric.ctl(*(str(user.file) if word == "FILE" else word for word in words))
    said = await user.compose_up(TWICE)
    assert (said.is_applied, SHARED in said.text) == (False, True), said.text
    assert (await run(user, "scale", "shop-db", "--replicas", "2")).code != 0


async def test_a_domain_follows_a_renamed_service_with_mounts(user):
    text = SITE.replace("[80]", "[80], volumes: ['./pages:/srv:ro', './data:/data', 'rows:/rows', '/cache']")
    text += "volumes: {rows: {}}"
    (user.directory / "pages").mkdir()
    (user.directory / "pages/index.html").write_text("1")
    await user.compose_up(text)
    await add_domain(user)
    await user.fabric.ctl(
        "compose", "-f", user.write(text.replace("  web:", "  site:")), "up", "-d", "--remove-orphans", "--erase-data"
    )
    assert backend(user) == ("shop-site", "80", 1)


async def test_the_remedy_for_another_port_repairs_the_domain(user):
    await user.compose_up(SITE)
    await add_domain(user)
    said = await user.compose_up(BREAKING["another port"])
    await user.fabric.ctl(
        *said.text.partition("run `cloudlessctl ")[2].partition("`")[0].replace("PORT", "81").split(), "--no-wait"
    )
    assert backend(user) == ("shop-web", "81", 1)


async def test_up_with_wait_fails_while_a_domain_gets_no_answer(user, monkeypatch):
    monkeypatch.setattr("cloudless.ctl.resources.workload.wait.available", lambda *_, **__: None)
    await user.compose_up(SITE)
    await add_domain(user)
    failing = IngressProblem("BackendFailing", "port 80 refuses connections", "listen there")
    monkeypatch.setattr(Backends, "problems", lambda *_: [failing])
    done = await run(user, "compose", "-f", str(user.file), "up", "--wait")
    assert (done.code, "port 80 refuses connections" in done.err) == (1, True), done


@pytest.mark.parametrize("host", ["a.example", "z.example"])
async def test_a_restriction_in_the_files_does_not_hide_one_that_was_set_by_hand(user, host):
    labels = {
        "traefik.http.routers.m.rule": "Host(`m.example`)",
        "traefik.http.routers.m.middlewares": "office",
        "traefik.http.middlewares.office.ipallowlist.sourcerange": "10.0.0.0/8",
    }
    text = SITE.replace("expose: [80]", f"expose: [80], labels: {labels}")
    await user.compose_up(text)
    await user.fabric.ctl("domain", "add", "shop", host, "--no-wait", "--network", "10.0.0.0/8")
    said = await user.compose_up(text.replace("expose: [80]", "ports: ['8080:80']"))
    assert (said.is_applied, f"although {host} admits" in said.text) == (False, True), said.text


async def test_an_app_is_not_called_ready_while_its_domain_has_no_service(user, monkeypatch):
    monkeypatch.setattr("cloudless.ctl.resources.workload.wait.available", lambda *_, **__: None)
    await user.compose_up(SITE.replace("web: {image: 'web:1', expose: [80]}", "old: {image: 'old:1'}"))
    await user.fabric.ctl("compose", "-f", user.write(SITE), "up", "-d", "--remove-orphans")
    await add_domain(user)
    said = await user.fabric.ctl("app", "rollback", "shop", code=1)
    assert ("its site does not answer" in said, "is ready" in said) == (True, False), said
