"""Starts and removes a demo fabric on this machine.

`make demo` or `cloudlessctl dev up` starts it, and `make demo-down` or `cloudlessctl dev down` removes it completely.
All files are in one directory (`.demo/` in a checkout). The fabric has one or three coordinators, a private containerd,
and three agents, each with its own identity, zone, containerd namespace, bridge and cgroup. Without root or containerd,
the demo runs sandboxed processes instead of containers and reports that.
"""

import argparse
import json
import os
import re
import shutil
import sys
import time
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path

import httpx

from cloudless.dev import containerd
from cloudless.dev.fabric import AgentPlan, LocalFabric
from cloudless.dev.image import BUSYBOX, build_web_image
from cloudless.errors import CloudlessError, DeadlineExceeded, FailedPrecondition

HERE = Path(__file__).resolve().parent
ROOT = HERE.parents[1]
IS_CHECKOUT = (ROOT / "Makefile").exists()
_STATE = Path(os.environ.get("XDG_STATE_HOME") or Path.home() / ".local/state")
DIRECTORY = ROOT / ".demo" if IS_CHECKOUT else _STATE / "cloudless" / "dev"
DOWN = "make demo-down" if IS_CHECKOUT else "cloudlessctl dev down"
TARGETS = DIRECTORY / "targets.json"  # for deployments/prometheus/prometheus.yml
IMAGE = "cloudless.local/web:demo"
WORKLOAD = "web"
INTERRUPTED = 130  # a shell's exit status for SIGINT
REPLICAS = 3
_GATEWAY_LABELS = {"storage.cloudless.io/gateway": "true", "ingress.cloudless.io/enabled": "true"}
_AGENTS = tuple(
    AgentPlan(
        name=name,
        index=index,
        region="home",
        zone=zone,
        settings={"device-class": device, "owner-share": "0.25", "owner-dedicated": "true"},
        labels=_GATEWAY_LABELS if name == "vps" else {},
    )
    for index, (name, zone, device) in enumerate(
        (("desk", "study", "desktop"), ("laptop", "kitchen", "laptop"), ("vps", "cellar", "vps")), start=1
    )
)
_PAGE = b"""<!doctype html>
<html><head><title>Cloudless</title></head>
<body><h1>It runs.</h1><p>This page comes from a replica on your own fabric.</p></body></html>
"""


class Progress:
    """Prints steps with their durations: one updating line on a terminal, otherwise one line per step."""

    def __init__(self) -> None:
        self._terminal = sys.stdout.isatty()
        self._started = time.monotonic()

    @contextmanager
    def step(self, what: str) -> Iterator[None]:
        """Prints a progress line for the `with` block, and its duration when it ends."""
        if self._terminal:
            print(f"  .. {what}", end="\r", flush=True)
        began = time.monotonic()
        yield
        print(f"  ok {what:<58} {time.monotonic() - began:5.1f} s", flush=True)

    def total_s(self) -> float:
        return time.monotonic() - self._started


def why_no_containers() -> str:
    """Returns why containers cannot run here, or "" if they can."""
    return containerd.missing() or ("" if BUSYBOX.exists() else "not installed: busybox-static, for the image")


def fabric() -> LocalFabric:
    """Returns the demo's `LocalFabric`, without starting it."""
    daemon = containerd.PrivateContainerd(DIRECTORY / "containerd")
    usable = not why_no_containers()
    DIRECTORY.mkdir(parents=True, exist_ok=True)
    snapshotter = "native" if usable and not containerd.overlay_possible(DIRECTORY) else "overlayfs"
    return LocalFabric(
        DIRECTORY,
        tag="cldemo",
        containerd_address=daemon.address if usable else "",
        containerd_snapshotter=snapshotter,
        coordinator_settings={"listen-http": "127.0.0.1:0"},
    )


def up(coordinators: int) -> int:
    """Starts the missing parts of the demo fabric and its web workload, prints hints, and returns 0."""
    progress = Progress()
    reason = why_no_containers()
    # a fallback to processes would look like a run on that containerd
    if reason and (series := containerd.selected_series()):
        raise containerd.ContainerdFailed(f"cannot run on containerd {series}: {reason}")
    local = fabric()
    control = "a coordinator" if coordinators == 1 else f"{coordinators} coordinators"
    print(f"Cloudless demo: {control} and {len(_AGENTS)} agents under {_short(DIRECTORY)}/")
    if local.alive("coordinator"):
        print("  -- already running: only missing parts are restarted")
    if reason:
        print(f"  -- containers are unavailable ({reason}): using the process runtime")
    else:
        daemon = containerd.PrivateContainerd(DIRECTORY / "containerd")
        with progress.step("private containerd"):
            daemon.start()
        print(f"  -- containerd {daemon.version()}")
    with progress.step("coordinator: certificate authority, log, admin context"):
        local.start_coordinator()
    if coordinators > 1:
        with progress.step(f"{coordinators - 1} more coordinators: join with tokens and become voters"):
            local.start_coordinators(coordinators)
    with progress.step("agents: join tokens, certificates, sessions"):
        for plan in _AGENTS:
            local.start_agent(plan)
        wanted = {plan.name for plan in _AGENTS}
        local.wait_for(lambda: wanted <= set(local.ready_nodes()), what="three ready nodes", timeout_s=30)
    TARGETS.write_text(json.dumps(local.scrape_targets(), indent=2))
    manifest = HERE / ("web-process.yaml" if reason else "web.yaml")
    if not reason:
        with progress.step("web image: built from local files, imported on each node"):
            archive = DIRECTORY / "web.tar"
            build_web_image(archive, IMAGE, www={"index.html": _PAGE})
            import_image(local, archive)
    run_web(local, manifest, progress)
    print()
    for arguments in (("get", "nodes"), ("get", "replicas", "-o", "wide")):
        print(f"$ cloudlessctl {' '.join(arguments)}")
        print(local.ctl(*arguments).stdout)
    with suppress(KeyError):  # a coordinator that an earlier release started has no such listener
        port = local.address(listener="http").rpartition(":")[2]
        print(f"The HTTP API, also for clients of Airflow and Camunda, is at https://localhost:{port}\n")
    print(f"Ready after {progress.total_s():.0f} s. Try next:\n")
    print(f"  export CLOUDLESS_CONFIG={local.context_file} PATH={Path(sys.executable).parent}:$PATH")
    ready = [
        row["id"] for row in local.get("replicas") if row["workload"] == WORKLOAD and row["status"]["phase"] == "Ready"
    ]
    first = min(ready, default="NAME")
    for line in (
        f"cloudlessctl describe replica {first}      # explains its placement",
        f"cloudlessctl logs -f workload/{WORKLOAD}",
        f"cloudlessctl exec -it {first} -- sh",
        f"cloudlessctl scale workload/{WORKLOAD} --replicas {2 if reason else 5}",  # processes share a device's ports
        "cloudlessctl drain desk                  # watch: cloudlessctl events -w",
        "cloudlessctl bucket create photos        # then: cloudlessctl bucket credentials --help",
        "cloudlessctl console                     # the web console, in your browser",
        DOWN,
    ):
        print(f"  {line}")
    return 0


def run_web(local: LocalFabric, manifest: Path, progress: Progress) -> None:
    """Starts the workload and shows a page from each replica. An existing workload is left unchanged, because the user
    may have edited it."""
    if any(row["metadata"]["name"] == WORKLOAD and "deleting" not in row["metadata"] for row in local.get("workloads")):
        with progress.step(f"workload/{WORKLOAD}: exists, left unchanged"):
            waited = local.ctl("wait", f"workload/{WORKLOAD}", "--for", "available", "--timeout", "60s", check=False)
        if waited.returncode:
            print(f"  -- {waited.stderr.strip()}")
        print(f"  -- to reset it: cloudlessctl apply -f {_short(manifest)}")
        return
    with progress.step(f"cloudlessctl apply -f config/examples/{manifest.name} --wait"):
        local.ctl("apply", "-f", str(manifest), "--wait", "--timeout", "60s")
    with progress.step("a page from each replica"):
        pages = _pages(local)
    print()
    for name, node, url, page in pages:
        print(f"  {name} on {node}: {url} says: {page}")


def import_image(local: LocalFabric, archive: Path) -> None:
    """Imports an archive on every node. Retries, because after a coordinator restart a ready node may still be
    reconnecting."""
    local.wait_for(
        lambda: local.ctl("image", "import", str(archive)),
        what="the image to be on every node",
        timeout_s=30,
        retry=(FailedPrecondition,),
    )


def _short(path: Path) -> str:
    """Returns the path relative to the working directory, if it is inside it."""
    return str(path.relative_to(Path.cwd())) if path.is_relative_to(Path.cwd()) else str(path)


def _pages(local: LocalFabric) -> list[tuple[str, str, str, str]]:
    """Fetches the page of every ready replica, and returns (replica, node, url, text). Raises if one does not
    answer."""
    pages = []
    for replica in sorted(local.get("replicas"), key=lambda r: str(r["id"])):
        if replica["workload"] != WORKLOAD or replica["status"]["phase"] != "Ready":
            continue
        status = replica["status"]
        url = f"http://{status['address']}:{status['ports'][0]['containerPort']}/"
        text = httpx.get(url, timeout=5, trust_env=False).raise_for_status().text
        pages.append((replica["id"], replica["nodeId"], url, _page_text(text)))
    if len(pages) != REPLICAS:
        raise DeadlineExceeded(f"{len(pages)} of {REPLICAS} replicas answered")
    return pages


def _page_text(page: str) -> str:
    """Returns the start of an HTML page's text, without its tags and title."""
    body = re.sub(r"<title>.*?</title>|<[^>]*>", " ", page, flags=re.DOTALL)
    return " ".join(body.split())[:72]


def down() -> int:
    """Stops the demo's processes, removes its containers and its directory, and returns 0."""
    if not DIRECTORY.exists():
        print("Nothing to remove.")
        return 0
    progress = Progress()
    local = fabric()
    with progress.step("agents"):
        local.stop_together([f"agent-{plan.name}" for plan in _AGENTS])
    with progress.step("containers, networks, cgroups"):
        for plan in _AGENTS:
            local.purge_agent(plan)
    with progress.step("coordinators"):
        local.stop_together([local.coordinator_process(name) for name in reversed(local.coordinators())])
    if not why_no_containers():
        with progress.step("private containerd"):
            containerd.PrivateContainerd(DIRECTORY / "containerd").stop(remove=True)
    shutil.rmtree(DIRECTORY)
    return 0


def main() -> int:
    parser = argparse.ArgumentParser("demo", description=__doc__)
    parser.add_argument("verb", choices=("up", "down"))
    parser.add_argument(
        "--coordinators", type=int, choices=(1, 3, 5), default=1, help="number of coordinators for `up`"
    )
    options = parser.parse_args()
    try:
        return up(options.coordinators) if options.verb == "up" else down()
    except KeyboardInterrupt:
        print(f"\ninterrupted: run the same command to resume, or `{DOWN}` to clean up", file=sys.stderr)
        return INTERRUPTED
    except (CloudlessError, containerd.ContainerdFailed, OSError, httpx.HTTPError, json.JSONDecodeError) as error:
        print(f"\nerror: {error}", file=sys.stderr)
        print(f"hint: the logs are under {DIRECTORY}/logs; `{DOWN}` cleans up", file=sys.stderr)
        return 1


if __name__ == "__main__":
    sys.exit(main())
