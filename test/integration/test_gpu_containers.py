"""The GPU guide, an agent restart, a preemption and a rollout, with real containers and made-up CDI devices."""

import json
import os
import re
import shlex
import stat
from functools import partial
from pathlib import Path

import pytest
import yaml

from cloudless.agent.cli import owner
from cloudless.dev.fabric import AgentPlan
from cloudless.dev.image import build_image
from cloudless.errors import CloudlessError
from cloudless.testing import waiting
from cloudless.testing.fabric import BOX, require_containerd, running_fabric
from cloudless.testing.gpus import KIND, cdi_document

pytestmark = [pytest.mark.containerd, pytest.mark.xdist_group("gpus")]

GUIDE = (Path(__file__).parents[2] / "docs/host-access.md").read_text().partition("\n## GPUs\n")[2]
# Each GPU comes with a file of the host, in which its users sign in and, slowly, out.
PROGRAM = """note() { for f in /users-*; do echo $1$NAME >>$f; done; }
trap 'sleep 1; note -; exit 0' TERM; note +; sleep 3000 & wait"""


@pytest.fixture
def node(tmp_path):
    return AgentPlan(name="tower", index=1, runtimes=("containerd",), settings={"runtime-cdi-dirs": f"{tmp_path}/cdi"})


@pytest.fixture
def fabric(node, tmp_path, tmp_path_factory):
    require_containerd()
    document = cdi_document(8, 24, directory=str(tmp_path))
    for device in document["devices"][1:]:
        users = tmp_path / f"users-{device['name'][-1]}"
        users.touch()
        users.chmod(0o666)
        mount = {"hostPath": str(users), "containerPath": f"/{users.name}", "options": ["bind"]}
        device["containerEdits"]["mounts"] = [mount]
    for number in range(2):  # major number 60 has no driver
        os.mknod(tmp_path / f"nvidia{number}", stat.S_IFCHR | 0o666, os.makedev(60, number))
    (tmp_path / "cdi").mkdir()
    with running_fabric(
        tmp_path_factory.mktemp("gpus"),
        tag="clgpu",
        agents=[node],
        in_process_ctl=True,
    ) as local:
        (tmp_path / "cdi/nvidia.yaml").write_text(yaml.safe_dump(document))
        build_image(tmp_path / "box.tar", BOX)
        local.ctl("image", "import", str(tmp_path / "box.tar"))
        yield local


def manifest(name, *, version="", priority=0, **changes):
    document = yaml.safe_load(re.search(r"```yaml\n(.*?)```", GUIDE, re.DOTALL)[1])
    document["metadata"]["name"], spec = name, document["spec"]
    spec["containers"][0] |= {"image": BOX, "command": ["sh", "-c", f"NAME={name}{version}; {PROGRAM}"], **changes}
    spec |= {"termination": {"gracePeriod": "60s"}} | ({"priority": priority} if priority else {})
    return json.dumps(document)


@pytest.mark.soak
def test_a_gpu_has_one_user_at_a_time(fabric, node, tmp_path):
    until = partial(waiting.until, timeout_s=90, retry=(CloudlessError,))

    def users_are(number, expected):
        until(
            lambda: (tmp_path / f"users-{number}").read_text().split(),
            lambda seen: seen == expected.split(),
            what=expected,
        )

    def shows(text, *words):
        until(lambda: " ".join(fabric.ctl(*words).stdout.split()), lambda seen: text in seen, what=text)

    def owner_runs(*words):
        assert owner.main([f"--data-dir={fabric.directory / 'agents/tower'}", *words]) == 0

    def apply(name, *flags, **changes):
        fabric.ctl("app", "grant", name, "--node", "tower", "--device", f"{KIND}=*")
        fabric.ctl("apply", "-f", "-", *flags, stdin=manifest(name, **changes))

    (tmp_path / "llm.yaml").write_text(manifest("llm"))
    with pytest.raises(CloudlessError, match="app grant llm"):
        fabric.ctl("apply", "-f", f"{tmp_path}/llm.yaml")
    lines = "".join(re.findall(r"```sh\n(.*?)```", GUIDE, re.DOTALL)).replace("llm.yaml", f"{tmp_path}/llm.yaml")
    lend, describe, *others = map(shlex.split, lines.splitlines())
    owner_runs(*lend[3:])
    shows(f"{KIND}=GPU-1 Model 24 24Gi free", *describe[1:])
    *_, listing = [fabric.ctl(*words[1:]).stdout for words in others]
    assert re.findall(r"nvidia\d", listing) == ["nvidia1"]
    shows("24Gi reserved", *describe[1:])
    users_are(1, "+llm")

    fabric.kill("agent-tower")
    apply("small", devices=[{"cdi": KIND}])
    fabric.start_agent(node)
    users_are(0, "+small")
    users_are(1, "+llm")

    apply("urgent", priority=90)
    users_are(1, "+llm -llm +urgent")
    shows("insufficient gpus", "describe", "workload", "llm")

    apply("small", "--wait", version="2", devices=[{"cdi": KIND}])
    users_are(0, "+small -small +small2")

    owner_runs("set", "--devices", f"{KIND}=1")
    users_are(0, "+small -small +small2 -small2")
    users_are(1, "+llm -llm +urgent")
