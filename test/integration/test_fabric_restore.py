"""A fabric's only machine is destroyed, and one command on a new one brings all of it back from SeaweedFS.

Both machines boot systemd. The release is signed and installed as any other, but its programs are this checkout's.
"""

from __future__ import annotations

import contextlib
import json
import random
import ssl
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path
from urllib.parse import parse_qsl, urlsplit

import httpx
import pytest

from cloudless.core.rules.image import BUILT_REGISTRY
from cloudless.testing.fabric import require_containerd
from cloudless.testing.fixtures import booted
from cloudless.testing.fixtures.seaweedfs import ExternalS3, external_s3
from cloudless.testing.fixtures.underlay import Underlay
from cloudless.testing.images.postgres_image import DATA, build_postgres_image
from cloudless.testing.missing import missing
from cloudless.testing.releases import new_key, release_of_checkout
from cloudless.testing.waiting import until

pytestmark = [pytest.mark.containerd, pytest.mark.timeout(900)]

ROOT = Path(__file__).resolve().parents[2]
PASSWORD = "a password of a person"
PHOTO = random.Random(1).randbytes(300_000)  # too large for the control plane to hold
SERVE = """mkdir -p /tmp/www/cgi-bin; cd /tmp/www
printf '#!/bin/sh\\necho Content-Type: text/plain; echo; psql -h db -U postgres -Atc "table orders"' >cgi-bin/rows
chmod +x cgi-bin/rows; exec busybox httpd -f -p 8080"""
MIGRATE = """until psql -h db -U postgres -c 'create table if not exists runs ()'; do sleep 0.2; done
psql -h db -U postgres -c 'insert into runs default values'"""
PREPARE = """
rm -rf /etc/systemd/system/*.wants /etc/resolv.conf; echo 'nameserver 127.0.0.1' >/etc/resolv.conf
hostname home; echo home >/etc/hostname; echo '127.0.1.1 home' >>/etc/hosts
mkdir -p /etc/systemd/system/cloudless-.service.d  # the checkout may be in a home directory
printf '[Service]\\nProtectHome=no\\n' >/etc/systemd/system/cloudless-.service.d/checkout.conf
"""
SSHD = f"""
mount -t tmpfs -o mode=700 none /root; mkdir -p /run/sshd /root/.ssh; cd /root/.ssh; id sshd || useradd --system sshd
ssh-keygen -q -t ed25519 -N '' -f id_ed25519; cp id_ed25519.pub authorized_keys; echo 'StrictHostKeyChecking no' >config
systemd-run {ROOT}/build/sshd/usr/sbin/sshd -D -f /dev/null -h /root/.ssh/id_ed25519
"""


def cookie_of(response: httpx.Response) -> str:
    return response.headers["set-cookie"].partition(";")[0]


class Home:
    """A machine with the host name `home`, which has the test's files in /srv/files."""

    def __init__(self, machine: booted.Machine, address: str) -> None:
        self.machine, self.address = machine, address

    def ctl(self, line: str, *, check: bool = True) -> subprocess.CompletedProcess[str]:
        script = f"cd /srv/files; {Path(sys.executable).with_name('cloudlessctl')} {line}"
        return self.machine.run("sh", "-c", script, check=check, timeout_s=400)

    def request(self, ca: str, host: str, path: str, body: object = None, **headers: str) -> httpx.Response:
        """Through the ingress, once that answers."""

        def answered() -> httpx.Response | None:
            with httpx.Client(verify=ssl.create_default_context(cadata=ca), trust_env=False, timeout=60) as client:
                got = client.request(
                    "POST" if body else "GET",
                    f"https://{self.address}{path}",
                    json=body,
                    headers={"Host": host, **headers},
                    extensions={"sni_hostname": host},
                )
            return got if got.status_code < 500 else None

        return until(answered, what=f"an answer of {host}", timeout_s=90, retry=(httpx.TransportError,))

    def visit(self, ca: str, user: str) -> httpx.Response:
        """Logs in at the console as a browser does, and returns the site's rows or the refusal."""
        started = self.request(ca, "shop.test", "/cgi-bin/rows", Accept="text/html")
        assert started.is_redirect, started.text
        login = self.request(ca, "console.test", "/console/login", {"name": user, "password": PASSWORD})
        asked = {"siteRequest": dict(parse_qsl(urlsplit(started.headers["location"]).fragment))["request"]}
        session = {"X-Cloudless-CSRF": login.raise_for_status().json()["csrfToken"], "Cookie": cookie_of(login)}
        answer = self.request(ca, "console.test", "/v1/profile:authorizeSite", asked, **session)
        if answer.is_success:
            back = answer.json()["redirectUrl"].removeprefix("https://shop.test")
            answer = self.request(ca, "shop.test", back, Cookie=cookie_of(started))
        if answer.is_redirect:
            answer = self.request(ca, "shop.test", "/cgi-bin/rows", Cookie=cookie_of(answer))
        return answer


@contextlib.contextmanager
def new_machine(net: Underlay, name: str, directory: Path) -> Iterator[Home]:
    subprocess.run([*net.enter(name), "ip", "route", "add", "default", "dev", "eth0"], check=True)
    (directory / name).mkdir()
    with (disk := directory / f"{name}.img").open("wb") as file:
        file.truncate(16 * 2**30)
    subprocess.run(["mkfs.ext4", "-q", "-E", "lazy_journal_init=1", disk], check=True)
    folders = {"/srv/files": directory / "files", str(ROOT): ROOT}
    with booted.booted(directory / name, folders, disk=disk, network=net.enter(name), prepare=PREPARE) as machine:
        machine.environment |= {"PYTHONPATH": str(ROOT), "CLOUDLESS_CONFIG": "/var/tmp/config.yaml"}
        machine.run("systemctl", "start", "containerd")
        try:
            yield Home(machine, net.address(name))
        finally:
            (directory / f"{name}.journal").write_text(machine.run("journalctl", check=False).stdout)
            disk.unlink()


def deploy(home: Home, files: Path, pinned_to: str = "") -> None:
    """The image of `web` is referenced as `compose up` references one that it has built."""
    home.ctl("image import db.tar")
    home.ctl("image import web.tar")
    images = json.loads(home.ctl("image list -o json").stdout)["items"]
    digest = next(each["digest"] for each in images if "shop-web" in each["reference"])
    db = {"image": "test.local/postgres:15", "environment": ["POSTGRES_PASSWORD=x"], "volumes": [f"data:{DATA}"]}
    web = {"image": f"{BUILT_REGISTRY}/shop-web@{digest}", "command": ["sh", "-c", SERVE], "expose": [8080]}
    web |= {"environment": ["PGPASSWORD=x"], "volumes": ["cache:/cache"]}
    db |= {"deploy": {"placement": {"constraints": [f"node.hostname == {pinned_to}"]}}} if pinned_to else {}
    migrate = {"image": db["image"], "command": ["sh", "-c", MIGRATE], "environment": ["PGPASSWORD=x"]}
    migrate |= {"depends_on": ["db"], "tmpfs": [DATA]}
    web |= {"depends_on": {"migrate": {"condition": "service_completed_successfully"}}}
    volumes = {"data": {}, "cache": {"x-cloudless": {"protection": "none"}}}
    (files / "compose.yaml").write_text(
        json.dumps({"name": "shop", "services": {"db": db, "migrate": migrate, "web": web}, "volumes": volumes})
    )
    home.ctl("compose up -d --wait")
    insert = "create table orders as select 41 union select 42 order by 1"
    until(
        lambda: not home.ctl(f'compose exec -T web psql -h db -U postgres -c "{insert}"', check=False).returncode,
        what="PostgreSQL",
        timeout_s=90,
    )
    home.ctl("bucket create photos")
    home.ctl("bucket cp photo s3://photos/first")
    home.ctl("user publish-console console.test")


def stored(s3: ExternalS3) -> dict[str, str]:
    return {each["Key"]: each["ETag"] for each in s3.client.list_objects_v2(Bucket="backups")["Contents"]}


@pytest.fixture
def world(tmp_path: Path) -> Iterator[tuple[Underlay, ExternalS3, str]]:
    """The machines' network, the S3 server, and the arguments that name the target."""
    require_containerd()
    if why := booted.missing():
        missing(why)
    (files := tmp_path / "files").mkdir()
    units = {f"units/{each.name}": each.read_bytes() for each in (ROOT / "deployments/systemd").iterdir()}
    release_of_checkout(files / "release", new_key(tmp_path), files=units)
    build_postgres_image(files / "db.tar", "test.local/postgres:15")
    build_postgres_image(files / "web.tar", f"{BUILT_REGISTRY}/shop-web:1", variant="web")
    (files / "photo").write_bytes(PHOTO)
    with Underlay(("old", "new", "peer")) as net, external_s3(tmp_path / "s3", address=net.gateway) as s3:
        s3.create_bucket("backups")
        (files / "s3.env").write_text(s3.credentials_file.read_text())
        target = f"s3://backups/home --endpoint {s3.endpoint} --credentials-file s3.env"
        yield net, s3, target


def test_one_command_restores_a_destroyed_fabric(world: tuple[Underlay, ExternalS3, str], tmp_path: Path) -> None:
    (net, s3, target), files = world, tmp_path / "files"
    with new_machine(net, "old", tmp_path) as home:
        home.ctl("start --release release --skip-checks")
        ca = (home.machine.root / "var/lib/private/cloudless/coordinator/ca/root.pem").read_text()
        deploy(home, files)
        for user in ("ann", "bob"):
            invitation = dict(parse_qsl(urlsplit(home.ctl(f"user invite {user}").stdout.strip()).fragment))[
                "invitation"
            ]
            accepted = {"invitation": invitation, "password": PASSWORD}
            home.request(ca, "console.test", "/console/login", accepted).raise_for_status()
        home.ctl("domain add shop shop.test --service web --port 8080 --user ann --no-wait")
        said = home.ctl(f"backup target {target} --wait --timeout 5m").stdout
        assert "1 bucket, 2 images and the control plane" in said
        home.ctl("bucket cp photo s3://photos/lost")
        home.ctl("bucket cp compose.yaml s3://photos/small")
        home.ctl("backup target --keep-days 90")  # `--wait` would also take a snapshot of the bucket
        home.ctl("configmap create mark --from-literal a=1")  # so that the control plane is copied again
        until(
            lambda: not json.loads(home.ctl("backup target -o json").stdout).get("pending"),
            what="the control plane's copy",
            timeout_s=300,
        )
    before = stored(s3)

    with new_machine(net, "new", tmp_path) as home:
        command = f"start --recover {target} --release release --skip-checks"
        said = home.ctl(command).stderr
        assert "has lost what was written after its snapshot to 'lost'" in said
        assert home.visit(ca, "ann").text.split() == ["41", "42"]
        assert home.visit(ca, "bob").status_code == 403
        assert home.ctl("compose exec -T db psql -U postgres -Atc 'select count(*) from runs'").stdout == "1\n"
        home.ctl("bucket cp s3://photos/ restored --recursive")
        assert {each.name for each in (files / "restored").iterdir()} == {"first", "small"}
        assert (files / "restored/first").read_bytes() == PHOTO
        assert "OffsiteSuspended" in home.ctl("get problems -o json", check=False).stdout
        assert "--take-over" in home.ctl("storage resume --delete-newer-snapshots", check=False).stderr
        assert stored(s3) == before, "the original may be alive, so its bucket stays as it is"

        home.ctl('compose exec -T db psql -U postgres -c "insert into orders values (43)"')
        home.ctl(f"{command} --take-over")
        assert home.visit(ca, "ann").text.split() == ["41", "42", "43"]
        assert "90 days" in home.ctl("backup target --wait --timeout 5m").stdout
        assert before.items() < stored(s3).items()
        home.ctl(f"backup verify {target}")
        report = json.loads(home.ctl("backup status -o json").stdout)["data"]
        assert [each["name"] for each in report if each["protection"] != "External"] == ["shop-cache"]


def test_a_server_is_set_up_over_ssh_and_runs_a_compose_app_with_a_volume(
    world: tuple[Underlay, ExternalS3, str], tmp_path: Path
) -> None:
    net = world[0]
    with new_machine(net, "new", tmp_path) as home:
        home.machine.run("sh", "-ec", SSHD)
        home.ctl(f"machine init root@{net.address('new')} --dedicated --release release --skip-checks")
        home.ctl("image import db.tar")
        db = {"image": "test.local/postgres:15", "environment": ["POSTGRES_PASSWORD=x"], "volumes": [f"data:{DATA}"]}
        db |= {"healthcheck": {"test": "pg_isready -h 127.0.0.1", "interval": "1s", "retries": 90}}
        project = {"name": "shop", "services": {"db": db}, "volumes": {"data": {}}}
        (tmp_path / "files/compose.yaml").write_text(json.dumps(project))
        home.ctl("compose up -d --wait")
        assert home.ctl("compose exec -T db psql -U postgres -Atc 'select 42'").stdout == "42\n"


@pytest.mark.soak
def test_over_ssh_it_spares_a_running_original_and_continues_after_interruptions(
    world: tuple[Underlay, ExternalS3, str], tmp_path: Path
) -> None:
    net, _, target = world
    command = f"machine init root@{net.address('new')} --recover {target} --release release --skip-checks --take-over"
    count = "compose exec -T db psql -U postgres -Atc 'select count(*) from orders'"
    with new_machine(net, "new", tmp_path) as home:
        home.machine.run("sh", "-ec", SSHD)
        with new_machine(net, "old", tmp_path) as old:
            old.ctl("start --release release --skip-checks")
            deploy(old, tmp_path / "files")
            old.ctl(f"backup target {target} --wait --timeout 5m")
            assert "still running" in home.ctl(command, check=False).stderr
            assert "of the original fabric still answers" in home.ctl(f"{command} --force", check=False).stderr
            assert old.ctl(count).stdout == "2\n"
        for step in ("bucket", "volume/default/shop-data"):
            seen = f"until grep -q 'restoring {step}' {Path(step).name}.log; do kill -0 $! || exit; sleep 0.1; done"
            home.ctl(f"{command} >{Path(step).name}.log 2>&1 & {seen}; sleep 1; kill -9 $!")
        home.ctl(command)
        assert home.ctl(count).stdout == "2\n"

        home.ctl("backup target --wait --timeout 5m")
        home.ctl("app delete shop --volumes")

        def is_pruned() -> bool:
            home.ctl("image prune --node home --unused-for 0s")
            return "shop-web" not in home.ctl("image list").stdout and "shop" not in home.ctl("get volumes").stdout

        until(is_pruned, what="the removal of the app's images", timeout_s=90)
        assert "restoring image" in home.ctl(f"backup restore-data {target} app/shop").stderr
        assert home.ctl(count).stdout == "2\n"


@pytest.mark.soak
def test_a_fabric_of_two_machines_returns_on_one_with_every_version_of_an_object(
    world: tuple[Underlay, ExternalS3, str], tmp_path: Path
) -> None:
    (net, _, target), files = world, tmp_path / "files"

    def aws(home: Home, line: str, *, check: bool = True) -> subprocess.CompletedProcess[str]:
        client = 'AWS_EC2_METADATA_DISABLED=true AWS_MAX_ATTEMPTS=1 aws --endpoint-url "${AWS_ENDPOINT_URL:?}" s3api'
        return home.ctl(f"bucket credentials notes >/var/tmp/key; . /var/tmp/key; {client} {line}", check=check)

    def history(home: Home) -> tuple[list[tuple[str, str]], list[str]]:
        found = json.loads(aws(home, "list-object-versions --bucket notes").stdout)
        return [(each["Key"], each["ETag"]) for each in found["Versions"]], [e["Key"] for e in found["DeleteMarkers"]]

    with new_machine(net, "old", tmp_path) as old, new_machine(net, "peer", tmp_path) as peer:
        old.ctl("start --release release --skip-checks")
        peer.machine.run("sh", "-c", old.ctl("join peer --dedicated").stdout, timeout_s=300)
        old.ctl("wait node/peer --for ready")
        old.ctl("cordon home")
        deploy(old, files, pinned_to="peer")
        old.ctl("uncordon home")
        old.ctl("bucket create notes --versioning")
        for source, key in (("photo", "kept"), ("compose.yaml", "kept"), ("photo", "deleted")):
            old.ctl(f"bucket cp {source} s3://notes/{key}")
        old.ctl("bucket rm s3://notes/deleted")
        until(lambda: "standby" in old.ctl("get volume shop-data -o json").stdout, what="a standby", timeout_s=120)
        old.ctl(f"backup target {target} --wait --timeout 5m")
        before = history(old)
    assert ([key for key, _ in before[0]], before[1]) == (["deleted", "kept", "kept"], ["deleted"])

    with new_machine(net, "new", tmp_path) as home:
        said = home.ctl(f"start --recover {target} --release release --skip-checks").stderr
        assert ("node/peer was lost" in said, "shop-db runs on home, because node peer is gone" in said) == (True, True)
        assert history(home) == before
        assert home.ctl("compose exec -T db psql -U postgres -Atc 'select count(*) from orders'").stdout == "2\n"

        home.ctl("label bucket notes cloudless.dev/restoring=interrupted")
        assert "(ServiceUnavailable)" in aws(home, "put-object --bucket notes --key kept", check=False).stderr
        assert "RestoreUnfinished" in home.ctl("get problems -o json", check=False).stdout
        home.ctl("label bucket notes cloudless.dev/restoring-")
        home.ctl("backup target --take-over --wait --timeout 5m")
        assert history(home) == before
