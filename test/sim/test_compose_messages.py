"""What `compose up` and `down` say: nothing about an everyday edit, each note once, and in the words of the file."""

import copy
import json
import random
import re

import pytest

from cloudless.api.v1 import ingress_pb2
from cloudless.problems.model import Facts
from cloudless.problems.rules import ingresses
from cloudless.testing.changes.entry_points import apply
from cloudless.testing.changes.project import Form, Project
from cloudless.testing.changes.simulated import SimulatedStage
from cloudless.testing.network.git_servers import Repository
from cloudless.testing.sim.persistent import volume_tasks
from cloudless.testing.sim.served.fabric import served_fabric

WEB_IMAGE, DB_IMAGE = "registry.test/web:1", "registry.test/db:1"
OPTIONAL_ENV_FILE = {"path": ".env", "required": False}
FIRST = {
    "services": {
        "web": {
            "image": WEB_IMAGE,
            "ports": ["8080:80"],
            "environment": {"MODE": "live"},
            "volumes": ["./site.conf:/etc/site.conf:ro"],
        },
        "db": {"image": DB_IMAGE, "volumes": ["rows:/rows"]},
        "worker": {"image": WEB_IMAGE},
    },
    "volumes": {"rows": {}},
}
# Each edit builds on those before it. It maps a path in the file to its new value, which is None for a removal.
EVERYDAY_EDITS = {
    "another tag": {"services.web.image": "registry.test/web:2"},
    "another tag of the database": {"services.db.image": "registry.test/db:2"},
    "a changed and a new variable": {"services.web.environment": {"MODE": "test", "DEBUG": "1"}},
    "a removed variable": {"services.web.environment": {"MODE": "test"}},
    "a command": {"services.worker.command": ["work", "--queue", "mail"]},
    "another published port": {"services.web.ports": ["8081:80"]},
    "a second port, with its variable": {
        "services.web.ports": ["8081:80", "8443:443"],
        "services.web.environment.TLS": "on",
    },
    "a health check": {"services.db.healthcheck": {"test": ["CMD", "true"], "interval": "2s"}},
    "depends_on": {"services.web.depends_on": {"db": {"condition": "service_healthy"}}},
    "a label": {"services.web.labels": {"org.example.team": "shop"}},
    "limits": {"services.web.mem_limit": "256m", "services.web.cpus": 0.5},
    "a restart policy": {"services.db.restart": "unless-stopped"},
    "a new service": {"services.cache": {"image": WEB_IMAGE, "expose": ["6379"]}},
    "a new volume": {"volumes.uploads": {}, "services.web.volumes": ["./site.conf:/etc/site.conf:ro", "uploads:/up"]},
    "a new network": {
        "networks": {"back": {}},
        "services.db.networks": ["back"],
        "services.web.networks": ["default", "back"],
    },
    "an edited mounted file": {"./site.conf": "workers 8"},
    "an env_file": {"./worker.env": "QUEUE=mail", "services.worker.env_file": ["worker.env"]},
    "three replicas of a stateless service": {"services.worker.deploy": {"replicas": 3}},
    "log rotation": {"services.web.logging": {"driver": "json-file", "options": {"max-size": "10m"}}},
    "a removed service": {"services.cache": None},
    "a renamed stateless service": {"services.worker": None, "services.jobs": {"image": WEB_IMAGE}},
    "a removed depends_on": {"services.web.depends_on": None},
    "a removed port": {"services.web.ports": ["8081:80"]},
    "a removed volume": {"volumes.uploads": None, "services.web.volumes": ["./site.conf:/etc/site.conf:ro"]},
    "a variable from .env": {"./.env": "LEVEL=info", "services.web.environment.LEVEL": "${LEVEL}"},
    "another value in .env": {"./.env": "LEVEL=debug"},
    "a literal in place of that variable": {"./.env": "", "services.web.environment.LEVEL": "warn"},
    "a variable of the database": {"services.db.environment": {"CACHE": "64"}},
    "a command of the database": {"services.db.command": ["-c", "work_mem=8MB"]},
    "two web servers on one volume of photos": {
        "volumes.photos": {},
        "services.gallery": {"image": "registry.test/nginx:1", "volumes": ["photos:/photos"], "scale": 2},
    },
    "a third one": {"services.gallery.scale": 3},
    "another path for a volume": {"services.gallery.volumes": ["photos:/srv/photos"]},
    "a backup service that reads the database's volume": {
        "services.backup": {"image": WEB_IMAGE, "command": ["backup"], "volumes": ["rows:/rows:ro"]}
    },
    "a mounted directory": {
        "./pages/index.html": "one",
        "services.gallery.volumes": ["photos:/srv/photos", "./pages:/p"],
    },
    "an edited page": {"./pages/index.html": "two"},
    "a tmpfs": {"services.jobs.tmpfs": ["/cache"]},
}
EVERYDAY_COMMANDS = (
    "restart",
    "stop db",
    "start db",
    "up -d --wait --force-recreate",
    "up -d --wait --pull always",
    "up -d --wait --scale gallery=2",
    "down",
    "up -d --wait",
)


class Shop:
    """A Compose project on the simulated fabric."""

    def __init__(self, fabric, project):
        self.fabric = fabric
        self.project, self.content = project, copy.deepcopy(FIRST)
        project.stage.publish("web", "2", 0)
        project.stage.publish("db", "2", 0)
        project.stage.publish("nginx", "1", 0)
        self.edit({"./site.conf": "workers 1"})

    def edit(self, changes):
        for path, value in changes.items():
            if path.startswith("./"):
                (self.project.home / path).parent.mkdir(exist_ok=True)
                (self.project.home / path).write_text(value)
                continue
            *parents, key = path.split(".")
            place = self.content
            for parent in parents:
                place = place[parent]
            if value is None:
                del place[key]
            else:
                place[key] = copy.deepcopy(value)
        self.project.file.write_text(json.dumps(self.content, indent=1))

    def compose(self, line):
        result = self.project.compose(*line.split())
        assert result.ok, result.said
        return result.said

    def ctl(self, line):
        return self.project.ctl(*line.split()).said


@pytest.fixture
def shop(tmp_path, monkeypatch):
    monkeypatch.setattr(volume_tasks, "_FAILURES", 0.0)
    with served_fabric(0, tmp_path) as fabric:
        project = Project(SimulatedStage(fabric), tmp_path / "user", random.Random(0), Form.COMPOSE, print)
        with project.stack:
            yield Shop(fabric, project)


def deployed(shop, changes=None):
    shop.edit(changes or {})
    return shop.compose("up -d --wait --remove-orphans --wait-timeout=60")


def test_everyday_edits_run_without_a_refusal_or_a_warning(shop):
    deployed(shop)
    warned = {}
    for name, changes in EVERYDAY_EDITS.items():
        said = deployed(shop, changes)
        assert "shop-" not in re.sub("shop-(uploads|pages)", "", said), name
        if "warning" in said or "note" in said:
            warned[name] = said
    warned |= {command: said for command in EVERYDAY_COMMANDS if "warning" in (said := shop.compose(command))}
    # This one breaks a guarantee: an old version gets a new port.
    assert "also opens the previous version" in warned.pop("a second port, with its variable")
    noted = {
        "a removed volume": "which has the data of /up and is kept",
        "a mounted directory": "each deployment copies",
    }
    for name, note in noted.items():
        assert (note in warned[name], "warning" in warned.pop(name)) == (True, False)
    assert not warned


HARMFUL_EDITS = {
    "the key of a volume": ({"volumes": {"tables": {}}, "services.db.volumes": ["tables:/rows"]}, "--erase-data"),
    "a lost .env": ({"./.env": ""}, "not set here: PASSWORD"),
    "a port that a domain uses": ({"services.web.ports": ["8080:81"]}, "would get no answer"),
    "two new replicas on one volume": (
        {"volumes.jobs": {}, "services.queue": {"image": DB_IMAGE, "volumes": ["jobs:/rows"], "scale": 2}},
        "writers: many",
    ),
}


def test_edits_that_a_commit_would_wait_with_are_refused_by_hand(shop):
    deployed(shop, {"./.env": "PASSWORD=hunter2", "services.db.environment": {"URL": "db://app:${PASSWORD}@db"}})
    shop.ctl("domain add shop shop.example.org --service web --port 80 --anyone")
    sound, number = copy.deepcopy(shop.content), shop.project.app().current.number
    for name, (changes, expected) in HARMFUL_EDITS.items():
        shop.content = copy.deepcopy(sound)
        shop.edit({"./.env": "PASSWORD=hunter2"} | changes)
        result = shop.project.compose("up", "-d")
        assert (result.ok, expected in result.said, shop.project.app().current.number) == (False, True, number), name
        assert "hunter2" not in result.said
    shop.content = sound
    deployed(shop, {"./.env": "PASSWORD="})


def test_each_note_is_said_once_and_an_unchanged_up_prints_one_line(shop):
    first = deployed(shop, {"services.web.environment.KEY": "${UNSET}"})
    for fact in ("service web created", "volume rows created", "UNSET", "no copy of rows", "is open to anyone"):
        assert fact in first
    editor = """sed -i -E 's/^spec:( [{][}])?$/spec:\\n  snapshots: {schedule: "17 3 * * *"}/'"""
    shop.project.ctl("edit", "volume", "shop-rows", EDITOR=editor)
    assert shop.project.volumes()["shop-rows"].spec.snapshots.schedule
    for command in ("up -d", "up -d --wait"):
        assert shop.compose(command) == "app shop is unchanged\n"
    applied = apply(shop.project)
    assert (applied.ok, "protection" in applied.said, "keeps" in applied.said) == (True, False, False)
    shop.edit({"services.web.image": "registry.test/web:2"})
    assert shop.compose("up -d") == "service web configured\n"
    shop.edit({"volumes.rows": {"labels": {"tier": "main"}}})
    assert "volume rows keeps snapshots.schedule" in shop.compose("up -d")

    shop.edit({"services.worker": None, "services.web.environment.OTHER": "${NEW}"})
    second = shop.compose("up -d")
    assert ("NEW" in second, "UNSET" in second, "service worker is an orphan" in second) == (True, False, True)
    assert shop.compose("up -d") == "app shop is unchanged; not in its files: service worker\n"
    assert "UNSET" in shop.ctl(f"-v compose -f {shop.project.file} up -d")
    described = shop.ctl("describe app shop")
    assert "port 8080 (service web:80) is open to anyone" in described
    assert "awake" not in described


def problems_of_routes(shop):
    request = ingress_pb2.ListIngressesRequest(options={"namespace": "shop"})
    facts = Facts(now_ms=0, ingresses=shop.project.client.call(request, ingress_pb2.ListIngressesResponse).ingresses)
    return {problem.reason for problem in ingresses.problems(facts)} - {"NoIngressNode"}


def test_what_was_taken_down_on_purpose_is_no_problem(shop):
    shop.edit({"services.worker.profiles": ["tools"]})
    shop.compose("--profile tools up -d --wait")
    shop.ctl("domain add shop shop.example.org --service web --port 80 --anyone")
    said = shop.compose("down")
    assert "still deployed, in a profile that is not enabled: service worker" in said
    assert "domain shop.example.org is kept with its audience" in said
    assert "volume rows is kept" in said
    assert "warning" not in said
    described = shop.ctl("describe app shop")
    assert "Running: taken down: db, web" in described
    assert ("workload/shop-web (not deployed)" in described, "workload/shop-worker\n" in described) == (True, True)
    assert "service/shop-worker (not" not in described
    for step in ("--profile * down", "up -d db"):
        assert "ServiceMissing" not in problems_of_routes(shop)
        shop.compose(step)
    assert not {"ServiceMissing", "AppDown"} & problems_of_routes(shop)

    deployed(shop)
    shop.ctl("delete service/shop-web workload/shop-db")  # half a service is damage
    assert "ServiceMissing" in problems_of_routes(shop)
    assert "Degraded" in shop.ctl("get apps")


@pytest.mark.parametrize("flags", ["", " --volumes"])
def test_up_right_after_app_delete_waits_for_the_deletion(shop, flags):
    deployed(shop)
    for agent in shop.fabric.agents:  # so that the deletion takes some seconds
        shop.fabric.at(0, agent.power_cycle)
        shop.fabric.at(5, agent.start)
    assert shop.project.ctl(*f"app delete shop{flags}".split()).ok
    assert "is being deleted, so the deployment waits" in deployed(shop)


@pytest.mark.parametrize(
    "use",
    [
        {"services.db.environment": {"PASSWORD": "${PASSWORD}"}, "./.env": "PASSWORD=default"},
        {"services.db.environment": {"PASSWORD": "${PASSWORD:-}"}},
        {"services.db.env_file": [OPTIONAL_ENV_FILE]},
    ],
)
def test_up_in_a_clone_does_not_empty_the_variables_of_a_followed_app(shop, tmp_path, use):
    project = shop.project
    shop.edit(use)
    (variables := tmp_path / "variables").write_text("PASSWORD=hunter2\n")
    repository = Repository(tmp_path / "git")
    repository.push("First", project.tracked())
    url = project.stack.enter_context(project.stage.serve_git(repository))
    assert project.ctl("app", "follow", "shop", url, f"--env-file={variables}", project.timeout).ok
    refused = project.compose("up", "-d")
    assert "follows a git repository, and has variables that are not set here" in refused.said
    assert (refused.ok, project.app().current.number) == (False, 1)
    assert "the next commit replaces this deployment" in deployed(shop, {"./.env": "PASSWORD=other"})


@pytest.mark.parametrize("port", [80, 81])  # the file lacks the second, so that the domain has a Service of its own
def test_a_domain_whose_service_is_down_is_said_to_get_no_answer(shop, port):
    shop.edit({"services.my_tool": {"image": WEB_IMAGE, "expose": ["80"], "profiles": ["tools"]}})
    shop.compose("--profile tools up -d --wait")
    shop.ctl(f"domain add shop t.example.org --service my_tool --port {port} --anyone --no-wait")
    hint = "compose up -d my_tool"
    assert hint in shop.compose("--profile tools down")
    said = deployed(shop)
    assert "t.example.org gets no answer" in said
    assert hint in said
    lists = ("describe app shop", "domain list", "exposure")
    for command in lists:
        (line,) = (line for line in shop.ctl(command).splitlines() if "t.example.org" in line)
        assert "no answer" in line, command
    checked = shop.ctl("domain check t.example.org")
    assert re.search("Backend +warning +service my-tool was taken down, so its route gets no answer", checked)
    assert "compose up -d SERVICE" in checked
    assert not problems_of_routes(shop) & {"ServiceMissing", "NoReadyReplica"}

    assert "no answer" not in shop.compose("up -d my_tool")
    assert not any("no answer" in shop.ctl(command) for command in lists)
    shop.ctl("delete service/shop-my-tool" if port == 80 else "delete workload/shop-my-tool")
    assert all("no answer" in shop.ctl(command) for command in lists)


def test_describe_app_names_several_writers_of_a_volume(shop):
    deployed(shop)
    assert "Problems" not in shop.ctl("describe app shop")
    shop.edit({"services.worker.volumes": ["scratch:/s"], "volumes.scratch": {}, "services.worker.scale": 2})
    shop.compose("up -d --wait --erase-data")
    assert "several replicas of service worker run the same program on volume" in shop.ctl("describe app shop")
