"""A new private image under the same tag outdates the results of a batch."""

import shutil
import tempfile
from pathlib import Path

import pytest

from cloudless.dev.fabric import AgentPlan
from cloudless.dev.image import BUSYBOX
from cloudless.testing.fabric import require_containerd, running_fabric
from cloudless.testing.fixtures import registry as registries
from cloudless.testing.fixtures.registry import DebianRegistry, make_image, make_layer, running

pytestmark = [pytest.mark.soak, pytest.mark.containerd, pytest.mark.timeout(300)]


def test_a_repeat_runs_again_only_after_a_push(tmp_path, monkeypatch, request):
    require_containerd()
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("XDG_STATE_HOME", str(tmp_path / ".state"))
    (root := Path(tempfile.mkdtemp(prefix="cloudless-private-"))).chmod(0o711)
    request.addfinalizer(lambda: shutil.rmtree(root))
    with running(DebianRegistry(root / "private", auth=registries.basic_auth(root / "auth"))) as private:
        settings = {"owner-disk": "16Gi", "registries-insecure": f"http://{private.address}"}
        plans = [AgentPlan("n1", 1, runtimes=("containerd",), settings=settings)]
        with running_fabric(root, tag="clpi", agents=plans, in_process_ctl=True) as fabric:
            server = "--server", private.address, "--username", registries.USER
            fabric.ctl("secret", "create", "registry", "login", *server, "--password-stdin", stdin=registries.PASSWORD)
            found = []
            for version in (b"1", b"1", b"2"):
                layer = make_layer({"bin/sh": BUSYBOX.read_bytes(), "version": version})
                image = make_image([layer], command=("/bin/sh",), compression="none")
                tag = private.push("tool", "latest", image, headers=registries.basic_header())
                flags = "--image", tag, "--pull-secret", "login", "--merge", "--overwrite"
                done = fabric.ctl("map", *flags, "--", "read -r v </version; echo $v >{}.out", ":::", "a")
                found.append((Path("a.out").read_text(), "already" in done.stderr))
            assert found == [("1\n", False), ("1\n", True), ("2\n", False)]
