"""The project's files: a database and a web server, each with data."""

from __future__ import annotations

import json
from dataclasses import dataclass
from typing import Any, Final

from cloudless.testing.changes.audiences import labels_of
from cloudless.testing.changes.stage import DB, ROWS, WEB, Reach, Stage

APP: Final = "shop"
SLEEP_AFTER_S: Final = 45
# By path in the web server's container. ./large is at times too large for a config map.
MOUNTS: Final = {
    "/named": "named:/named",
    "/small": "./small:/small",
    "/large": "./large:/large",
    "/anonymous": "/anonymous",
}
_READY: Final = ["pg_isready", "-h", "127.0.0.1"]


@dataclass(frozen=True)
class Source:
    release: int = 1  # a variable of both services
    tag: str = "1"  # of the database's image
    rows: str = "rows"  # the name of its volume
    web: str = WEB  # the name of the web server's service
    reach: Reach = Reach.NOBODY
    audience: str = "nobody"  # of the host that the web server's labels route to it
    databases: int = 1
    standby: bool = False  # of the database's volume
    sleeps: bool = False
    without: str = ""  # one of MOUNTS
    memory_mib: int = 32  # that the database requests

    def __str__(self) -> str:
        edited = {name: value for name, value in vars(self).items() if value != getattr(Source, name)}
        return f"the source with {edited}" if edited else "the first source"


def compose_file(source: Source, stage: Stage) -> str:
    def service(role: str, tag: str, volumes: list[str]) -> dict[str, Any]:
        return {
            "image": f"{stage.registry}/{role}:{tag}",
            "restart": "always",
            "environment": {"ROLE": role, "RELEASE": str(source.release)},
            "volumes": volumes,
        }

    db = service(DB, source.tag, [f"{source.rows}:{ROWS}"])
    db["healthcheck"] = {"test": ["CMD", *_READY], "interval": "2s", "timeout": "60s", "retries": 100}
    db["mem_reservation"] = f"{source.memory_mib}m"
    web = service(WEB, "1", [mount for path, mount in MOUNTS.items() if path != source.without])
    web |= {"stop_grace_period": "0s", "expose": ["80"], "labels": labels_of(source.audience)}
    db |= {"deploy": {"replicas": source.databases}} if source.databases != 1 else {}
    if source.reach:
        web["ports"] = [f"{'127.0.0.1:' if source.reach is Reach.NODE else ''}{stage.port}:80"]
    volumes: dict[str, Any] = {"named": {}, source.rows: {"x-cloudless": {"standby": {}}} if source.standby else {}}
    own = {"x-cloudless": {"sleepAfter": f"{SLEEP_AFTER_S}s"}} if source.sleeps else {}
    return json.dumps({"name": APP, "services": {DB: db, source.web: web}, "volumes": volumes, **own}, indent=1)


def manifest(kind: str, name: str, spec: dict[str, Any]) -> str:
    return json.dumps({"apiVersion": "cloudless.dev/v1", "kind": kind, "metadata": {"name": name}, "spec": spec})


def manifests(source: Source, stage: Stage) -> str:
    """The same services without local directories."""

    def workload(role: str, tag: str, volume: str, path: str, **fields: Any) -> dict[str, Any]:
        container = {
            "name": role,
            "image": f"{stage.registry}/{role}:{tag}",
            "env": [{"name": "ROLE", "value": role}, {"name": "RELEASE", "value": str(source.release)}],
            "volumeMounts": [{"name": "data", "mountPath": path}],
        }
        return {"containers": [container | fields], "volumes": [{"name": "data", "persistent": {"name": volume}}]}

    probe = {"exec": {"command": _READY}, "period": "2s", "timeout": "60s"}
    resources = {"requests": {"memory": f"{source.memory_mib}Mi"}, "limits": {"memory": f"{source.memory_mib + 256}Mi"}}
    port: dict[str, Any] = {"port": 80} | ({"nodePort": stage.port} if source.reach else {})
    port |= {"nodeAddress": "127.0.0.1"} if source.reach is Reach.NODE else {}
    documents = (
        manifest("Volume", source.rows, {"size": "256Mi", **({"standby": {}} if source.standby else {})}),
        manifest("Volume", "named", {"size": "32Mi"}),
        manifest(
            "Workload",
            DB,
            workload(DB, source.tag, source.rows, ROWS, readinessProbe=probe, resources=resources)
            | {"replicas": source.databases},
        ),
        manifest("Workload", source.web, workload(WEB, "1", "named", "/named")),
        manifest("Service", WEB, {"workload": source.web, "ports": [port]}),
    )
    return "\n---\n".join(documents)
