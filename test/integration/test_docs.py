"""Runs every documentation block that is marked ```sh run, in order, against a real fabric.

A block marked `sh run fails` must exit with an error. The output shown below a block (```text) is compared where it is
stable: table headings, and summary lines about a workload or node.
"""

import contextlib
import os
import re
import signal
import subprocess
import sys
from pathlib import Path

import pytest

from cloudless.dev.fabric import AgentPlan
from cloudless.dev.image import build_web_image
from cloudless.testing.fabric import require_containerd, running_fabric
from cloudless.testing.soak import variations

pytestmark = [pytest.mark.containerd, pytest.mark.xdist_group("docs"), pytest.mark.timeout(600)]

ROOT = Path(__file__).parents[2]
# the same names, zones and classes as in `make demo`
AGENTS = tuple(
    AgentPlan(
        name=name,
        index=index,
        zone=zone,
        settings={"device-class": device, "owner-share": "0.25"},
        labels={"ingress.cloudless.io/enabled": "true"} if name == "vps" else {},
    )
    for index, (name, zone, device) in enumerate(
        (("desk", "study", "desktop"), ("laptop", "kitchen", "laptop"), ("vps", "cellar", "vps")), start=1
    )
)
_FENCE = re.compile(r"^```(?P<info>[^\n]*)\n(?P<body>.*?)^```$", re.MULTILINE | re.DOTALL)
_STABLE = re.compile(r"^(?:[A-Z]+(?: {2,}[A-Z]+)+|(?:workload|node|workflow|run)/\S+ .*|error: .*)$")
_MARK = "@@@"
_STARTED = "export CLOUDLESS_CONFIG=$PWD/.demo/config.yaml PATH=$PWD/.venv/bin:$PATH"  # in place of `start` and `join`
# The pages of single jobs also assume the reader's own files. This stands in for them.
_READER = """
mkdir -p photos && echo a >photos/a.jpg && echo b >photos/b.jpg
echo 'services: {web: {image: "cloudless.local/web:demo", restart: always, expose: [8080]}}' >photos/compose.yaml
sudo() { "$@" --data-dir "$PWD/.demo/agents/laptop"; }
"""
_TUTORIALS = ["README.md", "docs/tutorial.md", "docs/workflows.md"]
_JOBS = ["docs/batches.md", "docs/exposure.md", "docs/lend.md"]  # the last one limits a node's hours


def fences(document):
    """Returns the info string (such as `sh run` or `text`) and the body of each fenced block."""
    text = (ROOT / document).read_text().replace(".example.org", ".localhost")  # needs no DNS and no public CA
    return [(match["info"].strip(), match["body"]) for match in _FENCE.finditer(text)]


@pytest.fixture(scope="module")
def checkout(tmp_path_factory):
    """A directory that looks like a checkout after `make demo`."""
    require_containerd()
    folder = tmp_path_factory.mktemp("docs")
    for name in ("config", "docs"):
        (folder / name).symlink_to(ROOT / name)
    (folder / ".venv").symlink_to(Path(sys.executable).parents[1])
    with running_fabric(folder / ".demo", tag="cldocs", agents=AGENTS) as fabric:
        for reference in ("cloudless.local/web:demo", "busybox:1.37"):  # no registry can be reached
            build_web_image(folder / "web.tar", reference, www={"index.html": b"It runs.\n"})
            fabric.ctl("image", "import", str(folder / "web.tar"))
        yield folder


def run(checkout, blocks, *, before=""):
    """Runs the blocks in one shell, as a reader would, and returns the output of each."""
    lines = ["set -euo pipefail", before]
    for kind, body in blocks:
        lines.append(f"echo '{_MARK}'")
        lines.append(f"if (\n{body}\n); then echo 'it should have failed'; exit 1; fi" if "fails" in kind else body)
    (checkout / "blocks.sh").write_text("\n".join(lines))  # not on stdin, which `compose exec` reads
    shell = subprocess.Popen(
        ["bash", "blocks.sh"],
        cwd=checkout,
        env={**os.environ, "NO_COLOR": "1", "COLUMNS": "200"},
        stdin=subprocess.DEVNULL,
        stdout=subprocess.PIPE,
        stderr=subprocess.STDOUT,
        text=True,
        start_new_session=True,
    )
    try:
        output, _ = shell.communicate(timeout=500)
    finally:
        # a block that fails may leave a program in the background
        with contextlib.suppress(ProcessLookupError):
            os.killpg(shell.pid, signal.SIGKILL)
        shell.wait()
    outputs = output.split(f"{_MARK}\n")[1:]
    assert shell.returncode == 0, f"this block failed:\n{blocks[len(outputs) - 1][1]}\nwith:\n{outputs[-1]}"
    return outputs


def squeezed(line):
    """Normalizes a line's variable parts: widths and numbers."""
    return re.sub(r"\d+", "0", " ".join(line.split()))


@pytest.mark.parametrize("document", variations([*_TUTORIALS, *_JOBS], gate=2))
def test_documented_commands_run_and_match_their_output(checkout, document):
    found = fences(document)
    blocks = [(kind, body) for kind, body in found if kind.startswith("sh run")]
    assert blocks, f"{document} has no runnable block"
    outputs = iter(run(checkout, blocks, before=_STARTED + (_READER if document in _JOBS else "")))
    output = None
    for kind, body in found:
        if kind.startswith("sh"):
            output = next(outputs) if "run" in kind else None
        elif kind == "text" and output is not None:
            said = {squeezed(line) for line in output.splitlines()}
            for line in body.splitlines():
                if _STABLE.match(line):
                    assert squeezed(line) in said, f"{document} shows {line!r}, not in:\n{output}"
