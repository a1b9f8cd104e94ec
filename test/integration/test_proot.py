"""The steps of docs/install.md for a phone: an agent without root under `proot`, set up as proot-distro does it.

The guest's root directory is built from this machine's /usr and /etc, and its virtual environment is the one of the
tests; `proot-distro install` and `pip install` need a network and are not run.
"""

import json
import os
import re
import shlex
import shutil
import signal
import subprocess
import sys
import tempfile
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager, suppress
from dataclasses import dataclass
from pathlib import Path

import pytest
import wasmtime

from cloudless.agent.runtime.process import findings, processes
from cloudless.dev.fabric import LocalFabric
from cloudless.testing.fabric import running_fabric
from cloudless.testing.missing import missing
from cloudless.testing.soak import variations

pytestmark = pytest.mark.xdist_group("proot")

ROOT = Path(__file__).parents[2]
USER = 54_321  # the Termux app's
HOME = "/home/cloudless"
TERMUX_BIN = "data/data/com.termux/files/usr/bin"
HELLO = r"""(module (import "wasi_snapshot_preview1" "fd_write" (func $write (param i32 i32 i32 i32) (result i32)))
    (memory (export "memory") 1) (data (i32.const 0) "\10\00\00\00\0e\00\00\00") (data (i32.const 16) "from a module\n")
    (func (export "_start") (drop (call $write (i32.const 1) (i32.const 0) (i32.const 1) (i32.const 8)))))"""
ATTEMPTS = f"""
attempt() {{ if (eval "$2") >/dev/null 2>&1; then echo "$1 allowed"; else echo "$1 denied"; fi; }}
attempt own 'echo x >file && cat file'
attempt read 'cat {HOME}/private'
attempt write 'echo x >{HOME}/planted'
attempt unshare 'unshare --user true'
"""
# A proot that translates openat2 hides its loader; so does a filter above it that refuses the call.
WITHOUT_OPENAT2 = """
import errno, os, sys, pyseccomp
rules = pyseccomp.SyscallFilter(pyseccomp.ALLOW)
rules.set_attr(pyseccomp.Attr.ACT_BADARCH, pyseccomp.ALLOW)  # proot cancels a call by giving it an invalid number
rules.add_rule(pyseccomp.ERRNO(errno.ENOSYS), "openat2")
rules.load()
os.execvp(sys.argv[1], sys.argv[1:])
"""


def documented(start: str, *, node: str) -> str:
    """The command of docs/install.md that begins so, for this node."""
    text = (ROOT / "docs/install.md").read_text()
    command = re.findall(rf"^{re.escape(start)}.*phone-1.*$", text, re.MULTILINE)[-1]
    return command.partition("#")[0].replace("phone-1", node)


@dataclass
class Phone:
    fabric: LocalFabric
    name: str

    def node(self) -> dict:
        return next(view["node"] for view in self.fabric.get("nodes") if view["node"]["id"] == self.name)

    def feature(self, name: str) -> tuple[bool, str]:
        found = next(each for each in self.node()["device"]["features"] if each["name"] == name)
        return found.get("available", False), found.get("detail", "")

    def run(self, job: str, **container: object) -> list[str]:
        """The output of a job that has succeeded on this node."""
        name = f"{job}-{self.name}"
        spec = {
            "type": "job",
            "completion": {"completions": 1},
            "restartPolicy": {"policy": "Never"},
            "containers": [{"name": "main", "resources": {"requests": {"cpu": "10m", "memory": "16Mi"}}, **container}],
        }
        manifest = {"apiVersion": "cloudless.dev/v1", "kind": "Workload", "metadata": {"name": name}, "spec": spec}
        done = self.fabric.ctl(
            "apply", "-f", "-", "--wait", "--timeout", "60s", stdin=json.dumps(manifest), check=False
        )
        assert done.returncode == 0, done.stderr + self.fabric.ctl("describe", "workload", name).stdout
        return self.fabric.ctl("logs", name).stdout.splitlines()


@pytest.fixture(scope="module")
def fabric(tmp_path_factory: pytest.TempPathFactory) -> Iterator[LocalFabric]:
    if not shutil.which("proot") or os.geteuid() != 0:
        missing("proot, and root to become another user")
    if not findings.run()["landlock"].available:
        missing("a kernel with Landlock")
    with running_fabric(tmp_path_factory.mktemp("proot"), tag="clproot", agents=(), with_containerd=False) as local:
        yield local


def guest_root(root: Path) -> None:
    for directory in ("tmp", f"{HOME[1:]}/cloudless", TERMUX_BIN):
        (root / directory).mkdir(parents=True)
    for name in ("bin", "sbin", "lib", "lib64"):
        (root / name).symlink_to(f"usr/{name}")
    (root / HOME[1:] / "private").write_text("the owner's\n")
    (root / HOME[1:] / "cloudless/bin").symlink_to(Path(sys.executable).parent)
    battery = root / TERMUX_BIN / "termux-battery-status"
    battery.write_text("""#!/bin/sh\necho '{"present": true, "plugged": "PLUGGED_AC", "percentage": 87}'\n""")
    battery.chmod(0o755)


@contextmanager
def enrolled(
    fabric: LocalFabric, name: str, *, identity: str, openat2: bool = True, bind_loader: bool = False
) -> Iterator[Phone]:
    with ExitStack() as stack:
        stage = Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="phone-")))
        root = stage / "root"
        guest_root(root)
        create, _, token_file = documented("cloudlessctl node token create", node=name).partition(">")
        (root / HOME[1:] / token_file.strip()).write_text(fabric.ctl(*shlex.split(create)[1:]).stdout)
        subprocess.run(["chown", "-hR", f"{USER}:{USER}", stage], check=True)

        # The checkout and its Python may be where only root can enter: they are mounted where the user can, too.
        mounts, binds = [], ["/usr", "/etc", "/dev", "/proc", "/sys"]
        for number, source in enumerate(sorted({str(ROOT), sys.prefix, sys.base_prefix} - {"/usr"})):
            (target := stage / f"mount-{number}").mkdir()
            mounts.append(shlex.join(["mount", "--bind", source, str(target)]))
            binds.append(f"{target}:{source}")
        binds += ["/tmp"] if bind_loader else []  # where Debian's proot extracts it
        before = () if openat2 else (sys.executable, "-c", WITHOUT_OPENAT2)
        agent = documented("~/cloudless/bin/cloudless-agent", node=name)
        command = [
            *("unshare", "--mount", "sh", "-c", " && ".join([*mounts, 'exec "$@"']), "sh", *before),
            *("setpriv", f"--reuid={USER}", f"--regid={USER}", "--clear-groups"),
            *("env", "-i", f"HOME={HOME}", "PATH=/usr/bin:/bin"),
            *(shutil.which("proot"), f"--rootfs={root}", f"--cwd={HOME}", f"--change-id={identity}"),
            *(f"--bind={bind}" for bind in binds),
            *(
                "/bin/sh",
                "-c",
                f"exec {agent} --owner-power any --metrics-listen 127.0.0.1:0 --mesh-listen 127.0.0.1:0",
            ),
        ]
        proot = fabric.spawn(name, command)
        try:
            fabric.wait_for(lambda: name in fabric.ready_nodes(), what=name, timeout_s=80, process=name, poll_s=0.5)
            yield Phone(fabric, name)
            fabric.ctl("cordon", name)
        finally:
            for pid in processes.descendants(proot):  # proot ignores SIGTERM, and exits after its last process
                with suppress(ProcessLookupError):
                    os.kill(pid, signal.SIGKILL)
            fabric.stop(name, timeout_s=2)
            print(fabric.log_file(name).read_text())


# Where the loader is, seen from the guest's root. Termux's is below its bound prefix.
@pytest.mark.parametrize("loader", variations(["bound", "outside"]))
def test_an_agent_under_proot_enrols_and_runs_a_process_and_a_module(
    fabric: LocalFabric, tmp_path: Path, loader: str
) -> None:
    bound = loader == "bound"
    with enrolled(fabric, f"phone-{loader}", identity="1000:1000", openat2=not bound, bind_loader=bound) as phone:
        assert phone.run("process", process=["/bin/sh", "-c", ATTEMPTS]) == [
            "own allowed",
            "read denied",
            "write denied",
            "unshare denied",
        ]
        module = tmp_path / "hello.wasm"
        module.write_bytes(wasmtime.wat2wasm(HELLO))
        fabric.ctl("image", "import", str(module), "--reference", "hello:1", "--node", phone.name)
        assert phone.run("module", module="hello:1") == ["from a module"]

        device = phone.node()["device"]
        assert (device["os"], device["powerSource"]) == ("android", "mains")
        for name in ("process.files", "process.syscalls"):
            available, detail = phone.feature(name)
            assert available
            assert "proot" in detail


@pytest.mark.soak
def test_a_hidden_loader_and_a_pretended_root_are_reported(fabric: LocalFabric) -> None:
    with enrolled(fabric, "phone-hidden", identity="0:0", openat2=False) as phone:
        assert phone.run("process", process=["/bin/sh", "-c", ATTEMPTS]) == [
            "own allowed",
            "read allowed",
            "write denied",
            "unshare denied",
        ]
        available, detail = phone.feature("process.files")
        assert not available
        assert "can read every file" in detail
        assert not phone.feature("process.user")[0]
