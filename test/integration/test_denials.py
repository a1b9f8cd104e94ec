"""The agent starts whichever file of /proc or /sys, or optional system call, its device denies it.

strace first records what an agent uses, and then makes the kernel refuse one of these at a time. The gate tries a
sample that CHAOS_SEED chooses, and the soak tries all. DENY names those to try instead, separated by spaces.
"""

import dataclasses
import json
import os
import random
import re
import signal
import tempfile
from pathlib import Path
from unittest import mock

import pytest

from cloudless.dev.fabric import AgentPlan
from cloudless.errors import CloudlessError
from cloudless.testing import phones
from cloudless.testing.fabric import running_fabric
from cloudless.testing.missing import require_program
from cloudless.testing.soak import chaos_seed
from cloudless.testing.waiting import until

pytestmark = [pytest.mark.xdist_group("denials"), pytest.mark.timeout(3600 if os.environ.get("SOAK") else 300)]

GATE_SAMPLE = 2
# Python, its C library and gRPC cannot run without these, and Linux has had them since 3.17.
ESSENTIAL = """
accept4 access arch_prctl bind brk chdir chmod clock_gettime clock_nanosleep clone close connect dup dup2 dup3
epoll_create1 epoll_ctl epoll_pwait epoll_wait eventfd2 execve exit exit_group faccessat fchdir fchmod fchmodat fchown
fcntl fdatasync flock fstat fsync ftruncate futex getcwd getdents64 getegid geteuid getgid getpeername getpgrp getpid
getppid getrandom getsockname getsockopt gettid getuid ioctl kill listen lseek lstat madvise mkdir mkdirat mmap
mprotect mremap munmap newfstatat open openat pipe pipe2 poll ppoll pread64 prlimit64 pselect6 pwrite64 read readlink
readlinkat readv recvfrom recvmsg rename renameat restart_syscall rmdir rt_sigaction rt_sigprocmask rt_sigreturn
sched_yield select sendmmsg sendmsg sendto set_tid_address setsockopt shutdown sigaltstack socket socketpair stat
statfs symlink symlinkat tgkill umask uname unlink unlinkat vfork wait4 write writev
"""


@pytest.fixture(scope="module")
def fabric(tmp_path_factory):
    require_program("strace")
    plan = AgentPlan("root", 1, runtimes=("containerd", "process", "wasm"), settings={"device-class": "laptop"})
    directory = tmp_path_factory.mktemp("denials")
    with running_fabric(directory, tag="cldeny", agents=[plan], in_process_ctl=True) as local:
        local.stop("agent-root", number=signal.SIGINT)
        yield local, plan


@pytest.fixture(params=["root", "user"])
def node(request, fabric):
    """A stopped node of root with containers, or of an ordinary user without them."""
    local, plan = fabric
    if request.param == "root":
        yield Node(local, "root", local.directory / "agents/root", lambda: local.start_agent(plan))
        return
    with phones.phone(local, "user", settings={"runtime-names": "containerd,process,wasm"}) as phone:
        local.stop("agent-user", number=signal.SIGINT)
        flags = [f"--{name}={value}" for name, value in phone.settings.items()]
        yield Node(local, "user", phone.data, lambda: local.spawn("agent-user", phone.command(*flags)))


@dataclasses.dataclass
class Node:
    fabric: object
    name: str
    data: Path
    start: object

    def run(self, *strace):
        """Starts the agent under strace, has it run a process, and stops it. Returns its log, and what went wrong."""
        fabric, process = self.fabric, f"agent-{self.name}"
        spawn, log = fabric.spawn, fabric.log_file(process)

        def traced(name, argv, **options):
            at = next(at for at, word in enumerate(argv) if word.endswith("/cloudless-agent"))
            return spawn(name, [*argv[:at], "strace", "-D", "-f", "-qq", *strace, *argv[at:]], **options)

        log.write_text("")
        # An agent waits for a runtime that it has used before. This device has always denied what it denies.
        (self.data / "runtimes").unlink(missing_ok=True)
        until(lambda: self.name not in fabric.ready_nodes())
        with mock.patch.object(fabric, "spawn", traced):
            self.start()
        try:
            fabric.wait_for(lambda: self.name in fabric.ready_nodes(), what="the node", process=process)
            problem = self._work()
            if not fabric.alive(process):
                problem = "it exited later"
        except CloudlessError:
            problem = "it is not ready" if fabric.alive(process) else "it exited"
        fabric.stop(process, number=signal.SIGINT)
        return log.read_text(), problem

    def _work(self):
        """A node may lack the runtime for processes, but one that advertises it must be able to use it."""
        device = next(view["node"]["device"] for view in self.fabric.get("nodes") if view["node"]["id"] == self.name)
        if not all(int(device["capacity"].get(resource, 0)) for resource in ("cpuMillis", "memoryBytes")):
            return f"it offers {device['capacity']}"
        if not any(runtime["name"] == "process" and runtime.get("available") for runtime in device["runtimes"]):
            return ""
        container = {"name": "main", "process": ["/bin/true"]}
        spec = {"type": "job", "placement": {"nodeSelector": {"node": self.name}}, "containers": [container]}
        job = {"apiVersion": "cloudless.dev/v1", "kind": "Workload", "metadata": {"name": "try"}, "spec": spec}
        done = self.fabric.ctl("apply", "-f", "-", "--wait", "--timeout", "30s", stdin=json.dumps(job), check=False)
        self.fabric.ctl("delete", "workload", "try", "--wait", "--timeout", "30s", check=False)
        return f"it advertises processes, but: {done.stderr[-600:]}" if done.returncode else ""


def used_by(node):
    with tempfile.NamedTemporaryFile(dir="/tmp") as trace:
        os.chmod(trace.name, 0o666)
        log, problem = node.run("-b", "execve", "-o", f"|cat >{trace.name}", "-s", "0")
        assert not problem, log
        text = Path(trace.name).read_text()
    paths = set(re.findall(r'"(/(?:proc|sys)(?:/[^"]*)?)"', text))
    lasting = {path for path in paths if not re.search(r"^/proc/\d|/fd/\d|/try-", path)}
    calls = set(re.findall(r"^\d+ +(\w+)\(", text, re.MULTILINE)) - set(ESSENTIAL.split())
    return sorted(lasting), sorted(calls)


def denial(what, error):
    if what.startswith("/"):
        return "--trace=%file", f"--trace-path={what}", f"--inject=%file:error={error}"
    return f"--trace={what}", f"--inject={what}:error={error}"


def test_the_agent_starts_or_names_what_it_needs(node):
    paths, calls = used_by(node)
    assert {"/proc/meminfo", "/sys/fs/cgroup/cgroup.controllers"} <= set(paths)
    assert "sched_getaffinity" in calls
    print(len(paths), "files, and the calls", *calls, flush=True)
    rng = random.Random(seed := chaos_seed())
    names = os.environ.get("DENY", "").split() or paths + calls
    denied = [(name, error) for name in names for error in (["EACCES"] if "/" in name else ["ENOSYS", "EPERM"])]
    if not os.environ.keys() & {"SOAK", "DENY"}:
        denied = rng.sample(denied, GATE_SAMPLE)
    failures = {}
    for what, error in denied:
        log, problem = node.run("--seccomp-bpf", "-o", "/dev/null", *denial(what, error))
        is_named = problem == "it exited" and what in log.strip().rpartition("\n")[2]
        print(what, error, problem or "starts", flush=True)
        if "Traceback" in log or (problem and not is_named):
            failures[what, error] = f"{problem}\n{log[-1500:]}"
            print(failures[what, error], flush=True)
    assert not failures, f"CHAOS_SEED={seed}\n" + "\n".join(f"== {what}: {why}" for what, why in failures.items())


def test_a_node_with_containers_restarts_where_kernel_settings_are_read_only(fabric):
    """That is what systemd's ProtectKernelTunables does."""
    local, plan = fabric
    local.start_agent(plan)
    local.wait_for(lambda: "root" in local.ready_nodes(), what="the node", process="agent-root")
    local.stop("agent-root", number=signal.SIGINT)
    until(lambda: "root" not in local.ready_nodes())
    spawn, hardened = local.spawn, ("unshare", "-m", "sh", "-ec", 'mount -Br /proc/sys /proc/sys; exec "$@"', "sh")
    with mock.patch.object(local, "spawn", lambda name, argv, **options: spawn(name, [*hardened, *argv], **options)):
        local.start_agent(plan)
    local.wait_for(lambda: "root" in local.ready_nodes(), what="the node", process="agent-root")
    local.stop("agent-root", number=signal.SIGINT)
    assert "containerd" in (local.directory / "agents/root/runtimes").read_text()
