"""Updates of a Compose project with PostgreSQL, from a real registry, on three coordinators and two nodes."""

from __future__ import annotations

import json
import shutil
import tarfile
import tempfile
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any

import pytest

from cloudless.agent.volumes.disk import filesystems
from cloudless.dev.fabric import AgentPlan, LocalFabric
from cloudless.errors import CloudlessError
from cloudless.resources.app.updates import AppUpdatePhase
from cloudless.testing.fabric import require_containerd, running_fabric
from cloudless.testing.fixtures.registry import DebianRegistry, make_image, make_layer, running
from cloudless.testing.images.postgres_image import DATA, build_postgres_image
from cloudless.testing.missing import missing

pytestmark = [
    pytest.mark.soak,
    pytest.mark.containerd,
    pytest.mark.xdist_group("app-updates"),
    pytest.mark.timeout(900),
]

CREATE = "create table if not exists orders (id int, total int)"
DAMAGE = "delete from orders where id > 10; alter table orders drop column total"
ROWS = "select count(*), sum(total) from orders"
# The phases in which the leader is killed.
KILLS = ["RESTORING", "", "PULLING", "SNAPSHOTTING", "VERIFYING", "REVERTING", "RECOVERING"]


class Shop:
    """A database, a one-shot migration and a server. The last two share an image and a volume on another node."""

    def __init__(self, fabric: LocalFabric, registry: DebianRegistry, root: Path) -> None:
        self.fabric, self.registry, self.file, self.version = fabric, registry, root / "compose.yaml", 0
        with tarfile.open(build_postgres_image(root / "postgres.tar", "postgres")) as archive:
            files = {each.name: archive.extractfile(each).read() for each in archive}
        self.layers = [files[name] for name in json.loads(files["manifest.json"])[0]["Layers"]]
        config = json.loads(files["config.json"])["config"]
        environment = [*config["Env"], "POSTGRES_PASSWORD=example", "PGPASSWORD=example", "PGUSER=postgres"]
        common = {"environment": environment, "restart": "always"}
        server = common | {"image": self.publish(CREATE), "volumes": ["uploads:/uploads"]}
        services = {
            "db": {
                **common,
                "image": registry.push("postgres", "15", make_image(self.layers, compression="none")),
                "command": ["entrypoint", "postgres"],
                "stop_signal": "SIGINT",
                "volumes": [f"rows:{DATA}"],
                "healthcheck": {"test": "pg_isready -h 127.0.0.1", "interval": "1s", "timeout": "60s", "retries": 300},
            },
            "migrate": server | {"command": "migrate", "restart": "no", "depends_on": after("db", "healthy")},
            "web": server | {"stop_grace_period": "0s", "depends_on": after("migrate", "completed_successfully")},
        }
        volumes = {"rows": {"x-cloudless": {"size": "256Mi", "node": "n1"}}}
        volumes["uploads"] = {"x-cloudless": {"size": "32Mi", "node": "n2"}}
        own = {"updates": {"restoreData": True, "settle": "1s"}}
        self.file.write_text(json.dumps({"name": "shop", "services": services, "volumes": volumes, "x-cloudless": own}))

    def publish(self, sql: str, *, status: int = 0, tag: str = "latest") -> str:
        """Moves the server's tag to the next version."""
        self.version += 1
        script = f"#!/bin/sh -e\npsql -h db -c '{sql}'\necho {self.version} >/uploads/v{self.version}\nexit {status}\n"
        own = make_layer({"bin/migrate": script.encode(), "etc/version": str(self.version).encode()})
        return self.registry.push("shop/server", tag, make_image([*self.layers, own], compression="none"))

    def compose(self, *words: str, check: bool = True) -> Any:
        return self.fabric.ctl("compose", "-f", str(self.file), *words, check=check)

    def run(self, service: str, *argv: str) -> str:
        def output() -> str:
            return self.fabric.ctl("exec", f"workload/shop-{service}", "--", *argv).stdout.strip()

        return str(self.fabric.wait_for(output, what=f"an answer of {service}", timeout_s=180, retry=(CloudlessError,)))

    def facts(self) -> tuple[str, str, str]:
        """The running version, the versions that have written the uploads, and the rows."""
        return (
            self.run("web", "cat", "/etc/version"),
            self.run("web", "sh", "-c", "cat /uploads/v* | sort -n"),
            self.run("db", "psql", "-Atc", ROWS),
        )

    def updates(self) -> list[dict[str, Any]]:
        return list(self.fabric.get("apps")[0]["status"].get("update", {}).get("updates", []))

    def kill_leader_in(self, phase: str, number: int) -> str:
        """Waits until the update has reached the phase. Returns the killed coordinator."""
        leader, phases = self.fabric.leader(), list(AppUpdatePhase.__members__)

        def reached() -> list[str]:
            found = (
                each["phase"].upper().rpartition("_")[2] for each in self.updates() if int(each["number"]) == number
            )
            return [each for each in found if each in phases[phases.index(phase) : phases.index("SUCCEEDED")]]

        self.fabric.wait_for(reached, what=f"the phase {phase}", timeout_s=300, poll_s=0.1)
        self.fabric.kill_coordinator(leader)
        return leader


def after(service: str, condition: str) -> dict[str, Any]:
    return {service: {"condition": f"service_{condition}"}}


@pytest.fixture(scope="module")
def shop() -> Iterator[Shop]:
    require_containerd()
    if why := filesystems.why_unavailable():
        missing(f"volumes: {why}")
    root = Path(tempfile.mkdtemp(prefix="cloudless-updates-"))
    root.chmod(0o711)
    with running(DebianRegistry(root / "registry")) as registry:
        settings = {"owner-disk": "4Gi", "device-class": "server", "registries-insecure": f"http://{registry.address}"}
        plans = [AgentPlan(f"n{index}", index, runtimes=("containerd",), settings=settings) for index in (1, 2)]
        with running_fabric(root, tag="clupd", agents=plans, coordinators=3, in_process_ctl=True) as fabric:
            shop = Shop(fabric, registry, root)
            shop.compose("up", "-d", "--wait", "--wait-timeout", "300")
            shop.run("db", "psql", "-c", "insert into orders select n, n from generate_series(1, 1000) n")
            yield shop
    shutil.rmtree(root)


@pytest.mark.parametrize("phase", KILLS)
def test_a_migration_that_damages_the_database_and_fails_leaves_the_old_version_and_rows(
    shop: Shop, phase: str
) -> None:
    fabric = shop.fabric
    shop.run("db", "psql", "-c", "insert into orders values (0, 1)")
    before, number = shop.facts(), max((int(each["number"]) for each in shop.updates()), default=0) + 1
    shop.publish(DAMAGE, status=1)

    with ThreadPoolExecutor(1) as pool:
        updating = pool.submit(fabric.ctl, "app", "update", "shop", check=False)
        killed = shop.kill_leader_in(phase, number) if phase else ""
        result = updating.result()

    assert result.returncode == 1, result.stderr
    assert "workload shop-migrate: 1 failed with exit code 1" in result.stderr
    assert "the app has the old images and the old data" in result.stderr
    assert shop.facts() == before
    assert "(failed before)" in fabric.ctl("app", "update", "shop", "--check").stdout
    # The printed commands give the cause and the failed state.
    logs = next(line for line in result.stderr.splitlines() if "cloudlessctl logs" in line)
    assert "ALTER TABLE" in fabric.ctl(*logs.partition("cloudlessctl ")[2].split()).stdout
    clone = next(line for line in result.stderr.splitlines() if "volume clone shop-uploads" in line)
    fabric.ctl(*clone.partition("cloudlessctl ")[2].split(), "--node", "n2")
    fabric.ctl("cp", f"volume/shop-uploads-kept:/v{shop.version}", str(shop.file.with_name("format")))
    assert shop.file.with_name("format").read_text() == f"{shop.version}\n"
    fabric.ctl("delete", "volume", "shop-uploads-kept", "--wait")
    if killed:
        fabric.spawn_coordinator(killed)
        fabric.wait_coordinator(killed)


def test_a_mistyped_tag_stops_nothing_and_an_edited_one_is_undone_with_its_data(shop: Shop) -> None:
    before, source = shop.facts(), shop.file.read_text()
    shop.file.write_text(source.replace("server:latest", "server:next"))
    assert "the previous version still runs" in shop.compose("up", "-d", check=False).stderr
    assert shop.facts() == before

    shop.file.write_text(source.replace('"stop_grace_period"', '"user": "ghost", "stop_grace_period"'))
    refusal = shop.compose("up", "-d", check=False).stderr
    assert "'ghost' is not in the image's /etc/passwd" in refusal
    assert "the previous version still runs" in refusal
    assert shop.facts() == before

    shop.publish(DAMAGE, status=1, tag="next")
    shop.file.write_text(source.replace("server:latest", "server:next"))
    failure = shop.compose("up", "-d", check=False).stderr
    shop.file.write_text(source)
    assert "failed with exit code 1" in failure
    assert "the previous version and the old data" in failure
    assert shop.facts() == before


def test_an_update_that_succeeds_can_be_undone_with_its_data(shop: Shop) -> None:
    fabric, before = shop.fabric, shop.facts()
    shop.publish("update orders set total = 0")

    assert "succeeded" in fabric.ctl("app", "update", "shop").stdout
    assert shop.facts() == (str(shop.version), f"{before[1]}\n{shop.version}", before[2].partition("|")[0] + "|0")
    assert "is up to date" in fabric.ctl("app", "update", "shop").stdout

    assert "add --yes" in fabric.ctl("app", "rollback", "shop", "--restore-data", check=False).stderr
    fabric.ctl("app", "rollback", "shop", "--restore-data", "--yes")
    assert shop.facts() == before


def test_a_sleeping_app_keeps_its_images_and_is_updated_and_rolled_back(shop: Shop) -> None:
    fabric, project = shop.fabric, json.loads(shop.file.read_text())
    shop.publish(CREATE)
    project["x-cloudless"]["sleepAfter"] = "5s"
    shop.file.write_text(json.dumps(project))
    shop.compose("up", "-d", "--wait")

    def until_asleep() -> None:
        fabric.wait_for(
            lambda: all(each.get("finished") for each in fabric.get("replicas")), what="sleep", timeout_s=180
        )

    until_asleep()
    fabric.ctl("image", "prune", "--unused-for", "0s")
    assert "postgres" in fabric.ctl("image", "list", "--node", "n1").stdout
    assert "succeeded" in fabric.ctl("app", "update", "shop").stdout
    before = shop.facts()
    assert before[0] == str(shop.version)
    until_asleep()
    shop.publish(DAMAGE, status=1)
    assert "the old images and the old data" in fabric.ctl("app", "update", "shop", check=False).stderr
    assert shop.facts() == before
