"""A fabric with something on every page of the console, for its browser tests and screenshots.

Nodes: `nas` (server, S3 gateway, holds the volume), `pi` (gateway) and `laptop` (on battery). Users: `admin`, the
operator `olga` and the viewer `victor`.
"""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import closing, contextmanager
from pathlib import Path
from typing import Any, Final

from cloudless.backups.control_plane import recovery_key
from cloudless.core.storage.bucket_access import GATEWAY_LABEL
from cloudless.ctl.app import App
from cloudless.ctl.commands.upgrade.upload import upload
from cloudless.dev.fabric import AgentPlan, LocalFabric
from cloudless.dev.image import build_web_image
from cloudless.errors import FailedPrecondition
from cloudless.testing import usage_history
from cloudless.testing.addresses import fabric_prefix
from cloudless.testing.browser.console_workflows import seed_workflows
from cloudless.testing.fabric import WEB, InProcessCtlFabric, require_containerd, running_fabric
from cloudless.testing.releases import new_key, tiny_release

IMAGE: Final = WEB  # busybox; by default it serves HTTP on port 8080
USERS: Final = {"olga": "operator", "victor": "viewer"}
KEPT: Final[dict[str, Any]] = {"tag": "clshot", "subnet_prefix": "10.147"}
_WAIT: Final = ("--wait", "--timeout", "3m")

_SMALL: Final = "resources: {requests: {cpu: 50m, memory: 32Mi}, limits: {memory: 64Mi}}"
_QUICK: Final = "termination: {gracePeriod: 1s}"
_API: Final = f"""
apiVersion: cloudless.dev/v1
kind: Workload
metadata: {{name: api, labels: {{app: shop, tier: backend}}}}
spec:
  replicas: 2
  containers:
    - name: api
      image: {IMAGE}
      command: [/bin/sh, -c, 'i=0; while :; do i=$((i+1)); echo "GET /orders/$i 200 $((i*7%40+3))ms"; sleep 5; done']
      env: [{{name: RELEASE, value: "VERSION"}}]
      {_SMALL}
  rollout: {{strategy: Canary, canary: {{steps: [{{weight: 50, pause: manual}}]}}}}
  {_QUICK}
"""
_RUNNING: Final = f"""
apiVersion: cloudless.dev/v1
kind: Workload
metadata: {{name: web, labels: {{app: shop, tier: frontend}}}}
spec:
  replicas: 3
  containers:
    - name: web
      image: {IMAGE}
      ports: [{{name: http, containerPort: 8080}}]
      readinessProbe: {{http: {{path: /, port: http}}, period: 5s}}
      {_SMALL}
  {_QUICK}
---
apiVersion: cloudless.dev/v1
kind: Service
metadata: {{name: web}}
spec: {{selector: {{tier: frontend}}, ports: [{{name: http, port: 80, targetPort: 8080}}]}}
---
apiVersion: cloudless.dev/v1
kind: Secret
metadata: {{name: db}}
stringData: {{password: not-a-real-password}}
---
apiVersion: cloudless.dev/v1
kind: Volume
metadata: {{name: db-data}}
spec: {{size: 64Mi, node: nas, snapshots: {{maxPause: 5m}}}}  # a busy machine may exceed the default
---
apiVersion: cloudless.dev/v1
kind: Workload
metadata: {{name: db, labels: {{app: shop, tier: database}}}}
spec:
  volumes: [{{name: data, persistent: {{name: db-data}}}}]
  containers:
    - name: db
      image: {IMAGE}
      command: [/bin/sh, -c, 'seq 50000 > /data/rows; echo ready to accept connections; exec sleep 999999']
      volumeMounts: [{{name: data, mountPath: /data}}]
      {_SMALL}
  {_QUICK}
---
{_API.replace("VERSION", "1.4")}
"""
_LATER: Final = f"""
apiVersion: cloudless.dev/v1
kind: Quota
metadata: {{name: team}}
spec: {{hard: {{bucket-storage: 10Gi, runs: 1000}}}}
---
apiVersion: cloudless.dev/v1
kind: Workload
metadata: {{name: transcode, labels: {{app: media}}}}
spec:
  containers: [{{name: main, image: "{IMAGE}", resources: {{requests: {{cpu: 500m, memory: 512Gi}}}}}}]
---
apiVersion: cloudless.dev/v1
kind: Workload
metadata: {{name: backup, namespace: home}}
spec:
  type: cron
  schedule: {{cron: "30 2 1 1 *"}}
  containers: [{{name: main, image: "{IMAGE}", command: [/bin/echo, saved]}}]
---
apiVersion: cloudless.dev/v1
kind: Policy
metadata: {{name: no-latest}}
spec:
  description: Production images have a fixed version.
  match: {{namespaces: [prod]}}
  rules: [{{name: tags, effect: deny, message: use a version tag or a digest, images: {{tags: [latest]}}}}]
---
{_API.replace("VERSION", "1.5")}
"""
_OBJECTS: Final = {"README.txt": 300, "2026/spring/tulips.jpg": 180_000, "2026/harbour.jpg": 240_000, "index.csv": 4200}


def context_file(fabric: LocalFabric, user: str = "admin") -> Path:
    return fabric.context_file if user == "admin" else fabric.directory / f"{user}.yaml"


@contextmanager
def console_fabric(
    directory: Path, *, tag: str, subnet_prefix: str = "", coordinators: int = 3
) -> Iterator[LocalFabric]:
    """Seeded. Its coordinators serve the console too, at `fabric.address(ID, "http")`."""
    require_containerd()
    with running_fabric(
        directory,
        tag=tag,
        agents=_agents(directory),
        subnet_prefix=subnet_prefix,
        coordinators=coordinators,
        coordinator_settings=_settings(subnet_prefix or fabric_prefix()),
        in_process_ctl=True,
        before_agents=_seed_usage,
    ) as fabric:
        (fabric.coordinator_data() / recovery_key.FILE).unlink()  # as its user would
        _seed(fabric)
        tiny_release(directory / "release", new_key(directory))  # for the command of Add device
        with closing(App(environment={"CLOUDLESS_CONFIG": str(fabric.context_file)})) as app:
            upload(app, directory / "release", current=True)
        yield fabric


def kept_fabric(directory: Path) -> LocalFabric:
    """The one that `scripts/console fabric` runs in this directory."""
    return InProcessCtlFabric(directory, **KEPT, coordinator_settings=_settings(KEPT["subnet_prefix"]))


def _settings(subnet_prefix: str) -> dict[str, str]:
    # Its own virtual IPs, because `scripts/console fabric` runs on the host's network, possibly beside the demo.
    return {"listen-http": "127.0.0.1:0", "network-services": f"{subnet_prefix}.64.0/24"}


def _agents(directory: Path) -> list[AgentPlan]:
    battery = directory / "power" / "BAT0"
    battery.mkdir(parents=True, exist_ok=True)
    for name, text in {"type": "Battery", "status": "Discharging", "capacity": "64"}.items():
        (battery / name).write_text(f"{text}\n")
    laptop = {"device-class": "laptop", "power-supply-dir": str(battery.parent), "owner-memory": "2Gi"}
    return [
        AgentPlan("nas", 1, zone="cellar", settings={"device-class": "server"}, labels={GATEWAY_LABEL: "true"}),
        AgentPlan("pi", 2, zone="kitchen", settings={"device-class": "gateway", "owner-memory": "1Gi"}),
        AgentPlan("laptop", 3, zone="study", settings=laptop),
    ]


def _seed_usage(fabric: LocalFabric) -> None:
    """The last hour of the app `notes`, which a test deploys. A running coordinator locks its history from its first
    collection on, which is at the next full minute."""
    replicas = [
        usage_history.replica("default", "notes", name, f"{name}-0", "nas") for name in ("notes-web", "notes-db")
    ]
    coordinators = fabric.coordinators()
    fabric.stop_together([fabric.coordinator_process(each) for each in coordinators])
    for each in coordinators:
        usage_history.seed(fabric.coordinator_data(each), replicas, minutes=60)
    for each in coordinators:
        fabric.start_coordinator(each)
    for each in coordinators:
        fabric.wait_coordinator(each)


def _seed(fabric: LocalFabric) -> None:
    def ctl(*arguments: str, stdin: str | None = None) -> object:
        """For commands that may be repeated, as when the machine stalls and the leader changes."""
        what = f"cloudlessctl {arguments[0]}"
        return fabric.wait_for(
            lambda: fabric.ctl(*arguments, stdin=stdin), what=what, timeout_s=90, retry=(FailedPrecondition,), poll_s=1
        )

    directory = fabric.directory
    build_web_image(directory / "web.tar", IMAGE)
    ctl("image", "import", str(directory / "web.tar"))
    for user, role in USERS.items():
        fabric.ctl("user", "put", user, "--role", role, "--out", str(context_file(fabric, user)))
    fabric.ctl("bucket", "create", "photos", "--quota", "1Gi")
    ctl("apply", "-f", "-", *_WAIT, stdin=_RUNNING)
    ctl("apply", "-f", "-", stdin=_LATER)
    seed_workflows(ctl, directory, image=IMAGE)
    for key, size in _OBJECTS.items():
        (file := directory / "objects" / key).parent.mkdir(parents=True, exist_ok=True)
        file.write_bytes(key.encode().ljust(size, b"."))
    ctl("bucket", "cp", "-r", str(directory / "objects"), "s3://photos/")
    fabric.ctl("volume", "snapshot", "db-data", "--name", "before-upgrade", "--no-wait")
