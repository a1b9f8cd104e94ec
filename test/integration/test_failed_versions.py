"""The way back with real containers, whose kernel says whether the failed version had a client."""

import json

import httpx
import pytest

from cloudless.testing.addresses import free_port
from cloudless.testing.images.layered_image import write_image
from cloudless.testing.waiting import until

pytestmark = [pytest.mark.containerd, pytest.mark.xdist_group("containerd-fabric"), pytest.mark.timeout(300)]

IMAGE = "cloudless.local/diary:test"
SERVE = "httpd -f -p 80 -h /data"
GOOD = f"grep -r bad /conf && exit 4; [ -e /data/page ] || echo first >/data/page; exec {SERVE}"
RUINS = "echo ruined >/data/page; exit 3"
FAILS_LATER = f"echo newer >/data/page; {SERVE} -v 2>/fail & until [ -s /fail ]; do sleep 0.1; done; exit 3"


class Diary:
    def __init__(self, fabric, directory):
        self.fabric, self.file, self.port = fabric, directory / "compose.yaml", free_port()

    def compose(self, *words, check=True):
        return self.fabric.ctl("compose", "-f", str(self.file), *words, check=check)

    def up(self, script):
        web = {"image": IMAGE, "command": ["sh", "-c", script], "init": True, "volumes": ["pages:/data"]}
        web["volumes"] += ["./conf:/conf"]
        web["healthcheck"] = {"test": ["CMD", "pidof", "httpd"], "interval": "200ms", "retries": 100}
        services = {"web": web | {"ports": [f"127.0.0.1:{self.port}:80"]}}
        self.file.write_text(json.dumps({"name": "diary", "services": services, "volumes": {"pages": {}}}))
        return self.compose("up", "--wait", check=False)

    def shell(self, script):
        return self.compose("exec", "-T", "--interactive=false", "web", "sh", "-c", script, check=False).stdout

    def command(self):
        (workload,) = self.fabric.get("workloads", "diary-web")
        return workload["spec"]["containers"][0]["args"][-1]

    def page(self):
        try:
            return httpx.get(f"http://127.0.0.1:{self.port}/page", trust_env=False).text
        except httpx.TransportError:
            return ""


@pytest.fixture(scope="module")
def diary(container_fabric, tmp_path_factory):
    directory = tmp_path_factory.mktemp("diary")
    container_fabric.ctl("image", "import", str(write_image(directory / "image.tar", IMAGE, config={})))
    (directory / "conf").mkdir()
    (directory / "conf/main").write_text("good\n")
    diary = Diary(container_fabric, directory)
    assert diary.up(GOOD).returncode == 0
    yield diary
    diary.compose("down", "--volumes", "--rmi", "all")


def test_a_version_that_ruins_its_data_is_undone_with_the_last_write(diary):
    diary.shell("echo last >/data/page")
    failed = diary.up(RUINS)
    assert failed.returncode == 1, failed.stderr
    assert until(diary.page, bool, what="the old version") == "last\n"


def test_a_bad_edit_and_a_bad_new_file_in_a_mounted_directory_are_undone(diary):
    conf = diary.file.parent / "conf"
    for name in ("main", "new"):
        (conf / name).write_text("bad\n")
    try:
        assert diary.up(GOOD).returncode == 1
    finally:
        (conf / "main").write_text("good\n")
        (conf / "new").unlink()
    until(diary.page, bool, what="the old version")
    assert diary.shell("grep -r . /conf") == "/conf/main:good\n"


@pytest.mark.parametrize("visitor", ["client", "exec"])
def test_data_stays_once_somebody_has_reached_the_failed_version(diary, visitor):
    until(lambda: diary.up(GOOD).returncode, lambda status: not status, what="the end of the last return")
    diary.shell("echo older >/data/page")
    assert diary.up(FAILS_LATER).returncode == 0
    if visitor == "client":
        httpx.get(f"http://127.0.0.1:{diary.port}/page", trust_env=False)
    else:
        diary.shell("echo now >/fail")
    until(diary.command, lambda command: command == GOOD, what="the old version")
    assert until(diary.page, bool, what="its answer") == "newer\n"
