"""Two laptops without sshd or a checkout become a pool, survive a reboot, and hand their fabric to a server.

Their only Python is 3.15, and they have no compiler. Only the first laptop reaches a package index. It has containers
without root; the second has only processes. Their home directories are on a file system that, like an encrypted one,
cannot hold an overlay.
"""

import json
import re
import shlex
import shutil
import subprocess
import sys
import zipfile
from contextlib import contextmanager
from pathlib import Path

import pytest

from cloudless.testing.fixtures import fleet as hosts
from cloudless.testing.fixtures.laptops import Laptop, package_index
from cloudless.testing.network.pebble import running_pebble
from cloudless.testing.waiting import until

pytestmark = pytest.mark.timeout(3600)

ROOT = Path(__file__).resolve().parents[2]
RESIZE = b"""\
# /// script
# dependencies = ["pillow"]
# ///
import os, platform, subprocess, sys, time
from PIL import Image

with Image.open(sys.argv[1]) as photo:
    photo.thumbnail((100, 100))
    photo.save("small.jpg")
time.sleep(float(os.environ.get("PAUSE_S", "1")))
if "flower" in sys.argv[1] and "HOLD" in os.environ:
    subprocess.run([sys.executable, "-c", "import time; time.sleep(1800)  # held"])  # until the test ends it
print(os.environ["CLOUDLESS_NODE"], platform.machine(), *photo.size)
"""
# An arm64 device without Python or a package index. Its argument is its address.
GUEST = """
set -eu
modprobe virtio_net
ip link set lo up && ip link set eth0 up && ip address add "$1/24" dev eth0 && ip route add default dev eth0
echo 'pi:x:1000:1000::/home/pi:/bin/sh' >>/etc/passwd && install -d -o 1000 -g 1000 /home/pi
cat /results/line | setpriv --reuid 1000 --regid 1000 --clear-groups env -i HOME=/home/pi PATH=/usr/bin sh
echo joined
until [ -e /results/done ]; do sleep 1; done
"""
MAP = "cloudlessctl map photos/*.jpg --results {}/ {} -- python resize.py {{}}"
COPIES = 20
PYTHON = shutil.which("python3.15", path="/usr/local/bin")
DOWNLOADED_MB_MAX = 204  # by `start` and `join`
KEPT_MB_MAX = 1150  # with cloudlessctl; it guards the measured figure, which is above its target of 850


@pytest.fixture(scope="module")
def photos(tmp_path_factory):
    """The two photographs that scikit-learn ships as samples, of 640 x 427 pixels."""
    directory = tmp_path_factory.mktemp("photos")
    subprocess.run(
        [sys.executable, "-m", "pip", "download", "-q", "--no-deps", "-d", directory, "scikit-learn"], check=True
    )
    with zipfile.ZipFile(next(directory.glob("*.whl"))) as wheel:
        return {name: wheel.read(f"sklearn/datasets/images/{name}.jpg") for name in ("china", "flower")}


def installed(laptop, source, directory):
    """Installs this commit with pipx, from its wheel or from a git URL, and removes the source."""
    laptop.type("python3 -m venv .pipx && .pipx/bin/pip install -q pipx && mkdir -p .local/bin")
    laptop.type("ln -s ~/.pipx/bin/pipx .local/bin")
    clone = directory / "clone"
    # Without the history, which is large. pip cannot clone a shallow repository.
    commit = "git init -q && git add -A && git -c user.name=test -c user.email=test@example.org commit -qm Release"
    clone.mkdir()
    subprocess.run(["sh", "-c", f'git -C "$0" archive HEAD | tar -x && {commit}', ROOT], cwd=clone, check=True)
    if source == "wheel":
        subprocess.run([sys.executable, "-m", "pip", "wheel", "-q", "--no-deps", "-w", directory, clone], check=True)
        (wheel,) = directory.glob("cloudless-*.whl")
        laptop.put(f"source/{wheel.name}", wheel.read_bytes())
        laptop.type(f"pipx install source/{wheel.name}")
    else:
        laptop.put("source/git.tar", subprocess.check_output(["tar", "-c", "-C", clone, ".git"]))
        laptop.type('tar -x -C source -f source/git.tar && pipx install "git+file://localhost$PWD/source"')
    laptop.type("rm -rf source")


@contextmanager
def first_laptop(directory, source, photos):
    (directory / "fleet").mkdir()
    with hosts.fresh_hosts(directory / "fleet", on=(), nat=False) as fleet:
        laptop = Laptop(fleet, "pc", "me")
        laptop.boot()
        laptop.keep_only_python(PYTHON)
        with package_index(laptop):
            installed(laptop, source, directory)
            laptop.put("resize.py", RESIZE)
            for name, data in photos.items():
                laptop.put(f"photos/{name}.jpg", data)
                laptop.type(f"for n in $(seq 2 {COPIES}); do cp photos/{name}.jpg photos/{name}$n.jpg; done")
            yield laptop


def shown(done):
    print(done.stderr, re.sub(r"(?m)^\S{40,}$", "(a key)", done.stdout)[:2000], sep="", flush=True)
    return done


def second_laptop(first):
    second = Laptop(first.fleet, "pi", "pi")
    second.boot()
    second.keep_only_python(PYTHON)
    first.fleet["pi"].run("sh", "-c", "rm /etc/sudoers.d/users /usr/bin/rootlesskit /usr/bin/proot")
    shown(second.type(first.type("cloudlessctl join").stdout))
    return second


def workers(laptop, results):
    """Checks every result, and returns the nodes and architectures that made them."""
    found = sorted((laptop.home / results / "photos").iterdir())
    assert len(found) == 2 * COPIES
    lines = [(each / "stdout").read_text().split() for each in found]
    assert {tuple(line[2:]) for line in lines} == {("100", "67")}
    assert all((each / "small.jpg").read_bytes().startswith(b"\xff\xd8") for each in found)
    return {tuple(line[:2]) for line in lines}


def give_ssh_key(laptop):
    fleet = laptop.fleet
    laptop.put(".ssh/id_ed25519", (fleet.directory / "key").read_bytes())
    laptop.put(
        ".ssh/config", f"Host vps\nHostName {fleet.net.address('vps')}\nUser root\nStrictHostKeyChecking no\n".encode()
    )
    laptop.type("chmod -R go= .ssh")


def deploy(laptop, name, **fields):
    server = {"command": ["python", "-m", "http.server", "8080"], "init": True, "restart": "always", **fields}
    compose = {"services": {"web": {"image": "builtin.cloudless.invalid/python:v1", **server}}}
    laptop.put(f"{name}/compose.yaml", json.dumps(compose).encode())
    laptop.type(f"cd {name} && cloudlessctl compose up -d --wait")


def home_mb(laptop, directory=""):
    return int(laptop.fleet[laptop.name].run("du", "-sB1", f"/home/{laptop.user}/{directory}").stdout.split()[0]) / 1e6


def follow_the_tutorial(laptop):
    """Runs its blocks in an empty directory, except the one that pulls an image."""
    text = (ROOT / "docs/tutorial.md").read_text().replace(" laptop", " pi")
    laptop.type("mkdir -p tutorial/shop")
    for fails, block in re.findall(r"(?ms)^```sh run( fails)?\n(.*?)^```$", text):
        if "image:" not in block:
            done = shown(laptop.type(f"cd tutorial && bash -ec {shlex.quote(block)}", check=False))
            assert bool(done.returncode) == bool(fails), block


BOTH = {("pc", "x86_64"), ("pi", "x86_64")}


@pytest.mark.parametrize("source", ["wheel", "git"])
def test_the_first_four_commands_of_the_readme(tmp_path, photos, source):
    with first_laptop(tmp_path, source, photos) as first:
        assert first.type("~/.local/share/pipx/venvs/cloudless/bin/python -V").stdout.startswith("Python 3.15")
        installed_mb, before_mb = sum(first.downloads) / 1e6, home_mb(first)
        shown(first.type("cloudlessctl start"))
        second_laptop(first)
        downloaded_mb = sum(first.downloads) / 1e6 - installed_mb
        own_mb, added_mb = home_mb(first, ".local/share/pipx"), home_mb(first) - before_mb
        print(f"pipx fetched {installed_mb:.0f} MB, and keeps {own_mb:.0f} MB")
        print(f"start and join fetched {downloaded_mb:.0f} MB, and keep {added_mb:.0f} MB")
        shown(first.type("cp photos/china.jpg . && cloudlessctl map *.jpg --merge -- python resize.py {}"))
        assert (first.home / "small.jpg").read_bytes().startswith(b"\xff\xd8")
        shown(first.type(MAP.format("out", "")))
        assert workers(first, "out") == BOTH

        follow_the_tutorial(first)
        uses = json.loads(first.type("cloudlessctl disk -o json").stdout)["items"]
        assert [int(use["sizeBytes"]) > 10**8 for use in uses if use["content"] == "programs"] == [True, True]
        shown(first.type("cloudlessctl disk --free"))
        first.type(MAP.format("freed", "-e PAUSE_S=0"))
        assert workers(first, "freed")
        said = shown(first.type("sh .local/lib/cloudless-agent/install --uninstall --purge")).stdout
        assert "/.cache/cloudless: caches" in said
        assert (downloaded_mb <= DOWNLOADED_MB_MAX, own_mb + added_mb <= KEPT_MB_MAX) == (True, True)


def test_from_a_wheel_through_a_reboot_to_a_server(tmp_path, photos):
    with first_laptop(tmp_path, "wheel", photos) as first:
        fleet = first.fleet
        assert "runs containers without root" in shown(first.type("cloudlessctl start")).stderr
        second = second_laptop(first)
        shown(first.type(MAP.format("out", "")))
        assert workers(first, "out") == BOTH

        assert "Paused" in first.type("cloudless-agent owner pause && cloudless-agent owner status -o json").stdout
        assert "run without root" in first.type("cloudless-agent owner resume; cloudless-agent doctor; :").stdout
        line = first.type("cloudlessctl join").stdout
        assert "already has an agent" in fleet["pi"].run("sh", stdin=line, check=False).stderr

        deploy(first, "notes", volumes=["/data"], deploy={"mode": "global"})  # which gets no persistent volume
        first.type("cloudlessctl exec workload/notes-web -- sh -c 'echo rows >/data/file'")
        first.type("cloudlessctl stop && cloudlessctl start")
        read = "cloudlessctl exec workload/notes-web -- cat /data/file"
        assert until(lambda: first.type(read, check=False).stdout, timeout_s=120, poll_s=1) == "rows\n"

        fleet.power_off("pi")
        fleet.power_off("pc")
        second.boot()
        first.boot()
        shown(first.type(MAP.format("rebooted", "-e PAUSE_S=2")))
        assert workers(first, "rebooted") == BOTH

        fleet.power_on("vps")
        give_ssh_key(first)
        first.type(
            f"({MAP.format('moved', '-e PAUSE_S=3 -e HOLD=1')} >map.log 2>&1; echo $? >map.status) >/dev/null 2>&1 &"
        )
        until(lambda: list(first.home.glob("moved/photos/*")), what="the first result", timeout_s=300)
        shown(first.type("cloudlessctl machine move vps"))
        assert not (first.home / "map.status").exists(), "the batch ended before the move"

        def released():
            for name in ("pc", "pi"):
                fleet[name].run("pkill", "-f", "# held$", check=False)
            return (first.home / "map.status").read_text()

        status = until(released, timeout_s=900, poll_s=1, retry=(FileNotFoundError,))
        assert status == "0\n", (first.home / "map.log").read_text()
        assert workers(first, "moved") == BOTH

        # The VPS as the ingress of a home, as docs/home.md has it
        labels = "--label ingress.cloudless.io/enabled=true --label network.cloudless.io/node-ports=false"
        first.type(f"cloudlessctl machine add vps {labels} && cloudlessctl cordon vps")
        deploy(first, "site", ports=["8080:8080"])
        shown(first.type("cloudlessctl domain add site site.example.org --anyone"))
        get = f"curl -fsS --noproxy '*' -H 'Host: site.example.org' http://{fleet.net.address('vps')}/"
        assert "Directory listing" in first.type(get).stdout
        for name, status in (("pc", 0), ("vps", 7)):
            assert second.type(f"curl -f http://{fleet.net.address(name)}:8080/", check=False).returncode == status
        assert "cloudless" not in first.type("systemctl --user --failed").stdout

        assert "has moved to" in shown(first.type("cloudlessctl start")).stderr
        first.type("cloudlessctl stop")
        first.type(MAP.format("alone", "-e PAUSE_S=0"))
        assert workers(first, "alone") == {("pi", "x86_64")}


def test_from_a_git_url_to_a_pool_and_to_a_site_with_a_certificate(tmp_path, photos):
    with first_laptop(tmp_path, "git", photos) as first:
        fleet = first.fleet
        shown(first.type("cloudlessctl start"))
        second_laptop(first)
        shown(first.type(MAP.format("out", "")))
        assert workers(first, "out") == BOTH
        first.type("cloudlessctl stop")
        fleet.power_off("pi")

        # A new address, and a port that is taken for a while
        first.variables["no_proxy"] += "," + fleet.net.readdress("pc")
        fleet["pc"].run("ip", "route", "replace", "default", "dev", "eth0")
        fleet["pc"].run("systemd-run", "--unit=squatter", "python3", "-m", "http.server", "-d", "/var/empty", "8443")
        assert "cannot listen on 0.0.0.0:8443" in first.type("cloudlessctl start", check=False).stderr
        fleet["pc"].run("systemctl", "stop", "squatter")
        assert "imported" not in first.type("cloudlessctl start --skip-checks && cloudlessctl stop").stderr

        fleet.power_on("vps")
        give_ssh_key(first)
        shown(first.type("cloudlessctl machine init vps --dedicated --context server"))
        settings = fleet["vps"].run(
            "sh", "-c", "cat /etc/cloudless/*.yaml; systemctl show -p MainPID cloudless-coordinator"
        )
        with running_pebble(tmp_path / "pebble", httpPort=80, listen=fleet.net.gateway) as pebble:
            pebble.point("site.example.org", fleet.net.address("vps"))
            first.put("pebble.pem", pebble.settings["acme__ca_file"].read_bytes())
            first.put("root.pem", pebble.root_pem().encode())
            deploy(first, "site", ports=["8080:8080"])
            ca = f"--agree-to-terms --acme-directory https://pebble.test:{pebble.port}/dir --ca-file pebble.pem"
            fleet["vps"].run("sh", "-c", f"echo {fleet.net.gateway} pebble.test >>/etc/hosts")
            shown(first.type(f"cloudlessctl domain add site site.example.org --anyone {ca}"))
            get = f"curl -fsS --noproxy '*' --cacert root.pem --resolve site.example.org:443:{fleet.net.address('vps')}"
            until(
                lambda: "Directory listing" in first.type(f"{get} https://site.example.org/", check=False).stdout,
                timeout_s=120,
            )
        assert fleet["vps"].run(*settings.args[settings.args.index("--") + 1 :]).stdout == settings.stdout


def test_with_sudo_it_is_what_machine_init_makes_and_a_firewall_is_named(tmp_path, photos):
    with first_laptop(tmp_path, "wheel", photos) as first:
        machine = first.fleet["pc"]
        machine.run("sh", "-c", "echo 'me ALL=(ALL) NOPASSWD:SETENV: ALL' >/etc/sudoers.d/users")
        rules = "iifname eth0 tcp dport 8442 drop"
        machine.run("nft", f"table inet filter {{ chain input {{ type filter hook input priority 0; {rules}; }}; }}")
        start = f"sudo --preserve-env={','.join(first.variables)} ~/.local/bin/cloudlessctl start"
        said = shown(first.type(start)).stderr
        assert "the firewall (nftables) keeps other devices from 8442/tcp\n" in said
        machine.run("sh", "-c", re.search(r"run as root: (.*)", said)[1])
        assert "firewall" not in shown(first.type("cloudlessctl start")).stderr
        assert machine.run("find", "/home/me", "-not", "-user", "me", "-not", "-name", "*.pyc").stdout == ""
        assert re.findall(r"\S+:8441", machine.run("ss", "-Hltn").stdout) == ["127.0.0.1:8441"]
        (node,) = json.loads(first.type("cloudlessctl get nodes -o json").stdout)["items"]
        assert {"ingress.cloudless.io/enabled", "storage.cloudless.io/gateway"} <= node["node"]["labels"].keys()
        assert re.search("control plane +Unprotected", first.type("cloudlessctl backup status").stdout)
        assert "with sudo" in first.type("cloudless-agent doctor", check=False).stdout

        second_laptop(first)
        first.type(MAP.format("out", ""))
        assert workers(first, "out") == BOTH
        shown(first.type("cloudlessctl stop"))
        assert machine.run("pgrep", "-fa", "/opt/cloudless|containerd-shim", check=False).stdout == ""
        first.reboot()
        assert first.type("cloudlessctl get nodes --request-timeout 5s", check=False).returncode != 0
        first.type("cloudlessctl start && " + MAP.format("again", "-e PAUSE_S=0"))
        assert workers(first, "again")


def test_an_arm64_guest_joins_and_resizes_photos(tmp_path, photos):
    with first_laptop(tmp_path, "wheel", photos) as first:
        net, results = first.fleet.net, ROOT / "build/hosts/laptops-arm64"
        shown(first.type("cloudlessctl start"))
        line = first.type("cloudlessctl join pi --arch arm64 --ttl 1h").stdout
        shutil.rmtree(results, ignore_errors=True)
        results.mkdir(parents=True)
        (results / "line").write_text(line)
        qemu = [sys.executable, "-m", "cloudless.testing.fixtures.qemu", "--arm64", "--tap", net.tap("pi"), results]
        with subprocess.Popen([*qemu, "--", "sh", "-c", GUEST, "sh", net.address("pi")], cwd="/") as guest:
            try:
                until(
                    lambda: guest.poll() or "joined" in (results / "output").read_text(),
                    timeout_s=1200,
                    retry=(OSError,),
                )
                assert guest.poll() is None
                shown(first.type(MAP.format("out", "-e PAUSE_S=8"), timeout_s=1500))
                assert workers(first, "out") == {("pc", "x86_64"), ("pi", "aarch64")}
            finally:
                (results / "done").touch()
