"""`start`, `join`, `map` and `stop`, typed by the ordinary users of two hosts on one LAN.

The release is signed and installed as any other, but its programs are this checkout's. test/hosts/check_laptops.py
does the same from a wheel, on booted hosts.
"""

import base64
import json
import re
import subprocess
import sys
from contextlib import ExitStack, suppress
from pathlib import Path

import psutil
import pytest

from cloudless.agent.rootless.namespaces import Namespaces
from cloudless.testing.fixtures.underlay import Underlay
from cloudless.testing.releases import new_key, release_of_checkout
from cloudless.testing.rootless import ordinary_user

pytestmark = [pytest.mark.containerd, pytest.mark.timeout(400)]

ROOT = Path(__file__).resolve().parents[2]
SCRIPT = """
import os, sys
print(len(open(sys.argv[1]).read()), os.environ["CLOUDLESS_NODE"])
"""


class Host:
    def __init__(self, net, name, user):
        self.net, self.name, self.user = net, name, user
        subprocess.run([*net.enter(name), "ip", "route", "add", "default", "dev", "eth0"], check=True)

    def type(self, line, *, status=0):
        variables = {"PATH": f"{Path(sys.executable).parent}:/usr/bin:/bin", "PYTHONPATH": str(ROOT)}
        command = [*self.net.enter(self.name), *self.user.command("sh", environment=variables)]
        done = subprocess.run(command, input=line, capture_output=True, text=True, timeout=300, start_new_session=True)
        assert done.returncode == status, done.stdout + done.stderr
        return done

    def processes(self, word=""):
        # All is read in the listing, which skips a process that ends: the supervisors start short-lived ones.
        return {
            each
            for each in psutil.process_iter(["environ", "status", "cmdline"])
            if (each.info["environ"] or {}).get("HOME") == str(self.user.home)
            and each.info["status"] != psutil.STATUS_ZOMBIE
            and word in " ".join(each.info["cmdline"] or ())
        }

    def open_ports(self):
        listed = subprocess.check_output([*self.net.enter(self.name), "ss", "-Hlntu"], text=True)
        sockets = [(fields[0], *fields[4].rsplit(":", 1)) for fields in map(str.split, listed.splitlines())]
        return {
            f"{port}/{kind}" for kind, host, port in sockets if not host.startswith(("127.", "[::1]", "[::ffff:127."))
        }

    def close(self):
        for process in self.processes():
            with suppress(psutil.NoSuchProcess):
                process.kill()
        Namespaces(self.user.home / ".local/state/cloudless-agent/agent").stop()


@pytest.fixture
def hosts():
    with ExitStack() as stack:
        net, made = stack.enter_context(Underlay(("first", "second"))), []
        for name in net.names:
            made.append(Host(net, name, stack.enter_context(ordinary_user())))
            made[-1].user.allow_rootless(False)  # as on a new laptop
            stack.callback(made[-1].close)
        yield made


def of_another_fabric(token):
    """Returns the join token with the fingerprint of another root."""
    header, claims, signature = token.strip().split(".")
    changed = json.loads(base64.urlsafe_b64decode(claims + "==")) | {"ca": "0" * 64}
    return f"{header}.{base64.urlsafe_b64encode(json.dumps(changed).encode()).decode().rstrip('=')}.{signature}"


def test_two_laptops_become_a_pool_that_stops_and_starts_again(hosts, tmp_path):
    first, second = hosts
    release = first.user.directory / "release"
    release_of_checkout(release, key := new_key(tmp_path))
    assert "cloudlessctl start" in first.type("cloudlessctl join", status=3).stderr

    started = first.type(f"cloudlessctl start --name first --release {release} -o json")
    result = json.loads(started.stdout)
    assert (result["node"], result["warnings"], bool(result["recoveryKey"])) == ("first", [], True)
    for told in ("starts when you log in", "sudo usermod --add-subuids", "Root would add", "8443/udp"):
        assert told in started.stderr
    ephemeral = {rule for rule in first.open_ports() if int(rule.partition("/")[0]) >= 32768 and "udp" in rule}
    assert {"8442/tcp", "8443/tcp"} <= first.open_ports() - ephemeral <= set(result["ports"])
    assert "8441/tcp" not in result["ports"]

    (tmp_path / "other").mkdir()
    release_of_checkout(other := second.user.directory / "release", new_key(tmp_path / "other"))
    second.type(f"cloudlessctl start --release {other}")  # by mistake
    line = first.type("cloudlessctl join second").stdout
    refusal = second.type(line, status=1).stderr
    assert "has a fabric of its own" in refusal
    assert ".config/cloudless: your contexts" in second.type(re.search(r".*--purge", refusal)[0]).stdout
    second.type(line)
    first.user.write(first.user.home / "size.py", SCRIPT)
    first.type("mkdir in; for n in $(seq 3); do seq $n >in/$n; done; cloudlessctl wait node/second --for ready")
    for node, other in (("first", "second"), ("second", "first")):  # otherwise the faster one could take all items
        batch = f"cloudlessctl map in/* --results {node}/ -- python size.py {{}}"
        first.type(f"set -e; cloudlessctl cordon {other}; {batch}; cloudlessctl uncordon {other}")
        outputs = [(first.user.home / f"{node}/in/{number}/stdout").read_text() for number in (1, 2, 3)]
        assert outputs == [f"{size} {node}\n" for size in (2, 4, 6)]

    def cached_on_second(*flags):
        uses = json.loads(first.type(f"cloudlessctl disk -o json {' '.join(flags)}").stdout)["items"]
        assert {use["node"] for use in uses if use["content"] == "programs"} == {"first", "second"}
        return sum(int(use["sizeBytes"]) for use in uses if use["cache"] and use["node"] == "second")

    first.type("head -c 3000000 /dev/urandom >large; cloudlessctl cordon first")
    first.type("set -e; cloudlessctl map large -- wc -c {}; cloudlessctl uncordon first")
    assert cached_on_second() > 3_000_000 > 100_000 > cached_on_second("--free")

    assert "not running" not in first.type("cloudless-agent owner status").stdout  # the one beside cloudlessctl

    taken, agent = first.type("cloudlessctl join first --new-identity"), second.processes("agent.main")
    assert "node/first exists" in taken.stderr
    assert "with the line of `cloudlessctl join NAME`" in second.type(taken.stdout, status=1).stderr
    assert agent & second.processes()

    release_of_checkout(newer := second.user.directory / "newer", key)
    token = first.type("cloudlessctl node token create").stdout
    second.user.write(second.user.home / "token", of_another_fabric(token))
    current = second.user.home / ".local/lib/cloudless-agent/current"
    installed = current.resolve()
    refusal = second.type(f"sh {newer}/install --role agent --user --join-token-file token", status=1).stderr
    assert ("belongs to another fabric" in refusal, current.resolve()) == (True, installed)

    daemons = first.processes("agent.main") | first.processes("bin/cloudless-coordinator")
    assert "recoveryKey" not in json.loads(first.type("cloudlessctl start -o json").stdout)
    assert len(daemons) == 2
    assert daemons <= first.processes(), "a repeat restarts nothing"
    said = second.type("cloudlessctl start").stderr
    assert "no fabric was created" in said
    issue, load = re.findall(r"`(cloudlessctl [^`]*yaml)`", said)
    first.type(issue)
    second.user.write(second.user.home / "second.yaml", (first.user.home / "second.yaml").read_text())
    second.type(f"{load} && cloudlessctl get nodes")

    first.type(".local/lib/cloudless-agent/coordinator-service stop")
    launcher = first.user.home / ".local/lib/cloudless-agent/coordinator"
    launcher.write_text(
        launcher.read_text().replace("exec ", "until grep -qs waiting ~/said; do sleep 0.1; done\nexec ")
    )
    first.type(". ./.profile; cloudlessctl get nodes 2>said")  # as right after a login
    tunnel = "cloudlessctl config import second.yaml --name tunnel --coordinator 127.0.0.1:9443"
    assert "waiting" not in first.type(f"{tunnel}; cloudlessctl get nodes --context tunnel", status=5).stderr

    for _ in range(2):
        assert "is stopped" in first.type("cloudlessctl stop").stdout
    assert (first.processes(), first.open_ports()) == (set(), set())
    assert "cloudless" not in (first.user.home / ".profile").read_text()
    assert "cloudlessctl start" in first.type("cloudlessctl get nodes --request-timeout 1s", status=5).stderr
    first.net.readdress("first")
    subprocess.run([*first.net.enter("first"), "ip", "route", "replace", "default", "dev", "eth0"], check=True)
    assert "imported" not in first.type("cloudlessctl start").stderr
    assert first.type("cloudlessctl get nodes -o name").stdout.split() == ["node/first", "node/second"]
    assert "does not reach it" in first.type(f"cloudlessctl start --advertise {first.net.address('second')}").stderr
