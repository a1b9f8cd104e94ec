"""Apps mount Debian's NFS server and Samba with the clients of Debian's kernel. Runs in the guest of `make test-hosts`.

The servers are in the guest too, on its loopback interface.
"""

import json
import os
import subprocess
from pathlib import Path

import pytest

from cloudless.dev import demo
from cloudless.testing.fixtures.guest_node import GuestNode

EXPORT, SHARE = Path("/srv/nfs"), Path("/srv/smb")
PASSWORD = "correct,horse 42"
SAMBA = f"""[global]
interfaces = lo
bind interfaces only = yes
load printers = no
map to guest = bad user
[films]
path = {SHARE}
read only = no
valid users = root
[public]
path = {SHARE}
guest ok = yes
"""


def run(*command: str, stdin: str = "") -> str:
    return subprocess.run(command, input=stdin, text=True, check=True, stdout=subprocess.PIPE).stdout


def start_servers() -> None:
    for each in (EXPORT, SHARE, *map(Path, ("/var/lib/samba/private", "/var/log/samba", "/run/samba", "/etc/samba"))):
        each.mkdir(parents=True, exist_ok=True)
    for name in ("v4recovery", "sm", "sm.bak"):
        Path("/var/lib/nfs", name).mkdir(parents=True, exist_ok=True)
    run("ldconfig")
    run("mount", "-t", "tmpfs", "export", str(EXPORT))
    run("modprobe", "nfsd")
    run("mount", "-t", "nfsd", "nfsd", "/proc/fs/nfsd")
    Path("/var/lib/nfs/etab").touch()
    Path("/etc/exports").write_text(f"{EXPORT} 127.0.0.1(rw,no_root_squash,no_subtree_check,fsid=7)\n")
    run("useradd", "--system", "_rpc")
    run("systemd-run", "rpcbind", "-f")
    run("exportfs", "-r")
    run("rpc.nfsd", "--grace-time", "10", "--lease-time", "10", "2")
    run("systemd-run", "rpc.mountd", "--foreground")
    Path("/etc/samba/smb.conf").write_text(SAMBA)
    run("smbpasswd", "-s", "-a", "root", stdin=f"{PASSWORD}\n" * 2)
    run("systemd-run", "smbd", "--foreground", "--no-process-group")


@pytest.fixture(scope="module")
def node(tmp_path_factory: pytest.TempPathFactory) -> GuestNode:
    start_servers()
    started = GuestNode(tmp_path_factory.mktemp("fabric"))
    started.start()
    owner = ["/opt/cloudless/current/bin/cloudless-agent", "owner", "set", "--config", "/etc/cloudless/agent.yaml"]
    run(*owner, "--dedicated", "true")
    return started


def up(node: GuestNode, app: str, **shares: dict[str, str]) -> None:
    """An app that mounts each share at its name."""
    service = {"image": demo.IMAGE, "entrypoint": ["/bin/sleep", "9999"], "user": "0", "restart": "always"}
    service |= {"stop_grace_period": "1s", "volumes": [f"{name}:/{name}" for name in shares]}
    volumes = {name: {"driver": "local", "driver_opts": options} for name, options in shares.items()}
    (file := node.fabric.directory / f"{app}.yaml").write_text(
        json.dumps({"name": app, "services": {"main": service}, "volumes": volumes})
    )
    node.ctl("apply", "-f", str(file))


def shell(node: GuestNode, script: str) -> str:
    done = node.shell("main", script)
    assert done.returncode == 0, done.stderr
    return done.stdout.strip()


def message(node: GuestNode, volume: str, text: str) -> None:
    def status() -> str:
        return json.loads(node.ctl("get", "volume", volume, "-o", "json").stdout)["items"][0]["status"]["message"]

    try:
        node.wait_for(lambda: text in status() if text else not status(), f"{text!r} of volume {volume}")
    except AssertionError as error:
        raise AssertionError(f"{error}\n{status()}\n{run('dmesg')[-2000:]}") from None


@pytest.fixture(scope="module")
def app(node: GuestNode) -> None:
    login = f"username=root,password={PASSWORD.replace(',', ',,')}"
    up(
        node,
        "player",
        nfs={"type": "nfs", "o": "addr=localhost,rw", "device": f":{EXPORT}"},
        old={"type": "nfs", "o": "addr=127.0.0.1,nfsvers=3,nolock,ro", "device": f":{EXPORT}"},
        smb={"type": "cifs", "o": f"{login},vers=3.0,uid=1000", "device": "//127.0.0.1/films"},
        public={"type": "cifs", "o": "guest", "device": "//localhost/public"},
    )
    node.ready("main")


@pytest.mark.usefixtures("app")
def test_an_app_reads_and_writes_both_servers(node: GuestNode) -> None:
    shell(node, "echo over nfs >/nfs/a; ln /nfs/a /nfs/b; echo over smb >/smb/a")
    assert ((EXPORT / "b").read_text(), (EXPORT / "b").stat().st_nlink) == ("over nfs\n", 2)
    assert (SHARE / "a").read_text() == "over smb\n"
    assert shell(node, "cat /old/a /public/a; stat -c %u /smb/a") == "over nfs\nover smb\n1000"
    table = {fields[1]: fields[2:4] for fields in map(str.split, shell(node, "cat /proc/mounts").splitlines())}
    assert [table[path][0] for path in ("/nfs", "/old", "/smb")] == ["nfs4", "nfs", "cifs"]
    assert all("nosuid,nodev" in table[path][1] for path in ("/nfs", "/old", "/smb"))
    assert "Read-only" in node.shell("main", "touch /old/c").stderr


@pytest.mark.usefixtures("app")
def test_the_password_is_in_no_log_or_file_of_the_node(node: GuestNode) -> None:
    texts = run("journalctl") + run("dmesg") + node.ctl("get", "volumes", "-o", "json").stdout
    assert "horse" not in texts
    assert (
        subprocess.run(["grep", "-rl", "horse 42", "/var/lib/cloudless/agent/persistent"], check=False).returncode == 1
    )


@pytest.mark.usefixtures("app")
@pytest.mark.parametrize("volume", ["player-nfs", "player-smb"])
def test_a_share_can_have_a_snapshot(node: GuestNode, volume: str) -> None:
    shell(node, "echo film >/nfs/film; echo film >/smb/film")
    node.ctl("volume", "snapshot", volume, "--name", volume, "--timeout", "6m")
    status = json.loads(node.ctl("get", "volumesnapshot", volume, "-o", "json").stdout)["items"][0]["status"]
    assert (status["phase"], int(status["files"]) > 0, status.get("message", "")) == ("Ready", True, "")


def test_a_refusal_names_its_cause(node: GuestNode) -> None:
    node.put("Secret", "wrong", stringData={"username": "root", "password": "no"})
    for name, *flags, said in (
        ("login", "smb://127.0.0.1/films", "--secret", "wrong", "refuses the login"),
        ("no-share", "smb://127.0.0.1/none", "no such share"),
        ("no-export", "nfs://127.0.0.1/none", "does not export this path"),
        ("no-server", "nfs://127.0.0.1/srv/nfs", "--options", "port=2050", "cannot reach the server"),
    ):
        node.ctl("volume", "create", name, "--node", "guest", "--share", *flags)
        message(node, name, said)
        node.ctl("delete", "volume", name, "--wait")


@pytest.mark.usefixtures("app")
def test_a_dead_server_stops_neither_the_agent_nor_other_apps(node: GuestNode) -> None:
    (before,) = node.ready("main")
    run(
        "nft",
        "-f",
        "-",
        stdin="table ip dead { chain in { type filter hook input priority 0; tcp dport 2049 drop; }; }",
    )
    try:
        message(node, "player-nfs", "does not answer")
        run("systemctl", "restart", "cloudless-agent")
        node.put("Volume", "own", spec={"size": "16Mi"})
        mounts = [{"name": "own", "mountPath": "/own"}]
        node.apply(
            "other",
            [{"name": "main", "volumeMounts": mounts}],
            volumes=[{"name": "own", "persistent": {"name": "own"}}],
        )
        node.ready("other")
    finally:
        run("nft", "delete", "table", "ip", "dead")
    message(node, "player-nfs", "")
    assert shell(node, "echo back >/nfs/back; cat /nfs/back") == "back"
    (after,) = node.ready("main")
    assert after["status"]["containers"] == before["status"]["containers"]


@pytest.mark.usefixtures("app")
def test_deleting_the_app_with_its_volumes_keeps_the_files(node: GuestNode) -> None:
    shell(node, "touch /nfs/kept /smb/kept")
    files = sorted(os.listdir(EXPORT)), sorted(os.listdir(SHARE))
    node.ctl("delete", "-f", str(node.fabric.directory / "player.yaml"), "--volumes", "--wait")
    node.wait_for(lambda: "cloudless-volumes" not in Path("/proc/mounts").read_text(), "the shares to be unmounted")
    assert (sorted(os.listdir(EXPORT)), sorted(os.listdir(SHARE))) == files
