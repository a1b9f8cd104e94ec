"""From `compose up` of a version that exits at its start to the old version's answer, against a `compose up` that
succeeds. The service has a volume, which the failing version overwrites. The two take turns."""

import json
import tempfile
import time
from pathlib import Path

import httpx

from cloudless.dev.fabric import AgentPlan, LocalFabric
from cloudless.dev.image import build_image
from cloudless.testing.addresses import free_port
from cloudless.testing.bench import Report, sample
from cloudless.testing.fabric import running_fabric

IMAGE = "cloudless.local/box:bench"
TURNS = 5
RUINS = "echo ruined >/data/page; exit 3"


def serving(turn: int) -> str:
    return f"[ -e /data/page ] || echo kept >/data/page; exec httpd -f -p 80 -h /data # {turn}"


def answers(port: int) -> bool:
    try:
        return httpx.get(f"http://127.0.0.1:{port}/page", trust_env=False).text == "kept\n"
    except httpx.TransportError:
        return False


def until_answer_s(fabric: LocalFabric, file: Path, port: int, script: str) -> float:
    web = {"image": IMAGE, "command": ["sh", "-c", script], "init": True, "volumes": ["pages:/data"]}
    services = {"web": web | {"ports": [f"127.0.0.1:{port}:80"]}}
    file.write_text(json.dumps({"name": "diary", "services": services, "volumes": {"pages": {}}}))
    began = time.monotonic()
    result = fabric.ctl("compose", "-f", str(file), "up", "--wait", check=False)
    assert result.returncode == (script == RUINS), result.stderr
    fabric.wait_for(lambda: answers(port), what="the page", timeout_s=60, poll_s=0.02)
    return time.monotonic() - began


def main() -> None:
    plans, port = [AgentPlan(name="n1", index=1)], free_port()
    with (
        tempfile.TemporaryDirectory() as scratch,
        running_fabric(Path(scratch), tag="clback", agents=plans, subnet_prefix="10.197") as fabric,
    ):
        archive, file = Path(scratch, "box.tar"), Path(scratch, "compose.yaml")
        build_image(archive, IMAGE, cmd=["/bin/sh"])
        fabric.ctl("image", "import", str(archive))
        until_answer_s(fabric, file, port, serving(0))
        turns = [
            [until_answer_s(fabric, file, port, script) for script in (serving(turn + 1), RUINS)]
            for turn in range(TURNS)
        ]
    base, value = (sample(seconds, "s") for seconds in zip(*turns, strict=True))
    report = Report("way_back", "a failed `compose up` of one service with a volume")
    report.row("a version that works", base)
    report.row("a version that exits", value, base=base, bar="at most 2", met=value.median <= 2 * base.median)
    report.write()


if __name__ == "__main__":
    main()
