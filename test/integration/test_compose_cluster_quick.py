"""The shipped Compose cluster on a real Docker engine, with one of its devices.

Installing packages takes minutes, so here the Dockerfile builds on a base whose apt and pip do nothing, and the
containers mount this machine's programs. `test_compose.py` builds the real images.
"""

import json
import shutil
import subprocess
import sys
from pathlib import Path

import pytest
import yaml

from cloudless.dev.image import BUSYBOX, build_web_image
from cloudless.testing.fixtures.docker import ROOT, running_docker
from cloudless.testing.waiting import until

pytestmark = pytest.mark.containerd

BASE = "cloudless.local/base:test"
WEB = "cloudless.local/web:test"
ENVIRONMENT = Path(sys.prefix).resolve()
SYSTEM = ("/usr/bin", "/usr/sbin", "/usr/lib", "/usr/lib64", "/usr/share", "/etc/alternatives")
MOUNTED = (*SYSTEM, *{sys.base_prefix} - {"/usr"}, ENVIRONMENT, ROOT)
VENV = f"""#!/bin/sh
mkdir -p "$3/bin" && ln -s /bin/true "$3/bin/pip"
for each in cloudlessctl cloudless-agent cloudless-coordinator; do ln -s "{ENVIRONMENT}/bin/$each" "$3/bin"; done
"""


def base_image(directory):
    """Returns a tar archive. Its /usr/bin serves only the build."""
    programs = directory / "usr/bin"
    programs.mkdir(parents=True)
    for name in ("bin", "lib", "lib64"):
        (directory / name).symlink_to(f"usr/{name}")
    shutil.copy(BUSYBOX, programs)
    for name in ("sh", "mkdir", "ln", "rm", "chown"):
        (programs / name).symlink_to("busybox")
    for name, script in (("python3", VENV), ("apt-get", "#!/bin/sh\n"), ("true", "#!/bin/sh\n")):
        (programs / name).write_text(script)
        (programs / name).chmod(0o755)
    (directory / "etc").mkdir()
    for name in ("passwd", "group"):
        shutil.copy(f"/usr/share/base-passwd/{name}.master", directory / "etc" / name)
    return shutil.make_archive(str(directory), "tar", directory)


def test_the_cluster_starts_and_serves_a_page(tmp_path_factory):
    tmp_path = tmp_path_factory.mktemp("docker")  # the engine's sockets must have paths of at most 104 bytes
    mounts = [f"{path}:{path}:ro" for path in MOUNTED if Path(path).exists()]
    shutil.copytree(ROOT / "deployments/docker", tmp_path / "context/deployments/docker")
    build = {"context": str(tmp_path / "context")}  # without the sources, which each build would copy and hash
    borrowing = {"build": build, "volumes": mounts, "environment": {"PYTHONPATH": str(ROOT)}}
    services = dict.fromkeys(("coordinator", "admission", "vps"), borrowing)
    services["coordinator"] = {**borrowing, "healthcheck": {"interval": "1s", "retries": 120}}
    (override := tmp_path / "override.json").write_text(json.dumps({"services": services}))
    manifest = yaml.safe_load((ROOT / "deployments/docker/hello.yaml").read_text())
    (container,) = manifest["spec"]["containers"]
    manifest["spec"]["replicas"], container["image"] = 1, WEB
    del container["args"]
    build_web_image(tmp_path / "web.tar", WEB)
    with running_docker(tmp_path, daemons=4) as docker:

        def ctl(*arguments, stdin=None):
            program, environment = ENVIRONMENT / "bin/cloudlessctl", {"CLOUDLESS_CONFIG": str(tmp_path / "config.yaml")}
            return docker.beside(str(program), *arguments, environment=environment, stdin=stdin)

        docker("import", base_image(tmp_path / "base"), BASE)
        files = ("-f", "docker-compose.yml", "-f", str(override))
        try:
            docker.compose(*files, "-p", "fabric", "up", "-d", "--build", "vps", environment={"BASE_IMAGE": BASE})
            docker("cp", "fabric_coordinator_1:/etc/cloudless/admin.yaml", str(tmp_path))
            ctl("config", "import", str(tmp_path / "admin.yaml"), "--coordinator=127.0.0.1:8443")
            until(lambda: ctl("get", "nodes"), lambda table: " Ready " in table, what="vps to be ready")
            ctl("image", "import", str(tmp_path / "web.tar"))
            ctl("apply", "-f", "-", "--wait", "--timeout", "60s", stdin=yaml.safe_dump(manifest))
            assert "node: vps" in docker.fetch("http://127.0.0.1:8080")
        except (AssertionError, subprocess.CalledProcessError):
            print(docker.compose(*files, "-p", "fabric", "logs", "--tail", "30", environment={}))
            raise
        finally:
            for name in docker("ps", "-q").split():
                docker("kill", name)
