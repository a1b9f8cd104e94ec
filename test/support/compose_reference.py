"""Compares the translation of a Compose project with what Compose v2's own `config` command makes of it."""

from __future__ import annotations

import base64
import json
import re
import subprocess
from collections.abc import Iterator, Mapping, Sequence
from pathlib import Path
from typing import Any, Final

from cloudless.core.spec import Container, Volume, VolumeMount, WorkloadSpec
from cloudless.core.syntax.labels import COMPOSE_SERVICE
from cloudless.manifest import Parsed
from cloudless.testing.missing import missing

PROGRAM: Final = Path(__file__).resolve().parents[2] / "build/compose/docker-compose"


def require_compose() -> Path:
    if not PROGRAM.exists():
        missing("Compose v2 is not unpacked: run scripts/unpack-compose, which takes it from Debian 13")
    return PROGRAM


def reference_config(directory: Path, arguments: Sequence[str], environment: Mapping[str, str]) -> Any:
    """The resolved project; None if Compose refuses it."""
    command = [str(require_compose()), *arguments, "config", "--format", "json"]
    done = subprocess.run(command, cwd=directory, env=environment, capture_output=True, text=True, check=False)
    return None if done.returncode else json.loads(done.stdout.replace("$$", "$"))


def differences(parsed: Parsed, config: Any) -> list[str]:
    """Where the services, or their image, command, environment, ports and mounts, disagree."""
    services = {each.metadata.labels[COMPOSE_SERVICE]: each for each in parsed.services}
    if services.keys() != config["services"].keys():
        return [f"services: {sorted(services)} instead of {sorted(config['services'])}"]
    workloads = {each.metadata.name: each.spec for each in parsed.manifests}
    found = []
    for name, theirs in config["services"].items():
        service = services[name]
        spec = workloads[service.spec.workload]
        own = "main" if service.spec.workload == service.metadata.name else f"with-{service.metadata.name}"
        (container,) = (each for each in spec.containers if each.name == own)
        entrypoint, command = theirs.get("entrypoint"), theirs.get("command") or []
        ports = {
            (each.port, str(each.protocol).lower(), each.node_port, each.node_address)
            for each in service.spec.ports
            if each.node_port or each.auto_node_port
        }
        has_ports = spec.egress is None and not (spec.security_context and spec.security_context.host_network)
        compared = {
            "image": (container.image, theirs.get("image", container.image if "build" in theirs else None)),
            "command": (
                (list(container.command), list(container.args)),
                (command, []) if entrypoint in ([], [""]) else (entrypoint or [], command),
            ),
            "environment": (
                {each.name: each.value for each in container.env},
                {key: value for key, value in theirs.get("environment", {}).items() if key and value is not None},
            ),
            "ports": (ports, set(map(_port, theirs.get("ports", ()))) if has_ports else set()),
        }
        found += [f"{name}: {key}: {ours} instead of {want}" for key, (ours, want) in compared.items() if ours != want]
        found += [f"{name}: {each}" for each in _mounts(parsed, spec, container, theirs, config)]
    return found


def _port(port: Any) -> tuple[int, str, int, str]:
    address = port.get("host_ip", "")
    first = int(str(port.get("published") or 0).partition("-")[0])
    return port["target"], port.get("protocol", "tcp"), first, "" if address in ("0.0.0.0", "::") else address  # noqa: S104


def _mounts(parsed: Parsed, spec: WorkloadSpec, container: Container, theirs: Any, config: Any) -> Iterator[str]:
    wanted = {each["target"].rstrip("/"): each for each in theirs.get("volumes", ())}
    wanted |= {text.partition(":")[0].rstrip("/"): {"type": "tmpfs"} for text in theirs.get("tmpfs", ())}
    for section, directory in (("configs", "/"), ("secrets", "/run/secrets")):
        for grant in theirs.get(section, ()):
            target = str(Path(directory) / (grant.get("target") or grant["source"]))
            wanted[target] = {"type": "file", "source": config[section][grant["source"]].get("file", "")}
    volumes = {each.name: each for each in spec.volumes}
    ours = {each.mount_path: each for each in container.volume_mounts}
    elsewhere = {"/dev/shm", *(each.container_path for each in container.devices)}  # noqa: S108
    elsewhere |= {target for target, each in wanted.items() if each.get("source") == "/etc/timezone"}  # not everywhere
    for target in (wanted.keys() | (set() if "volumes_from" in theirs else ours.keys())) - elsewhere:
        if target not in ours or target not in wanted:
            yield f"the mount {target} is {'missing' if target in wanted else 'additional'}"
        elif not _agrees(parsed, volumes[ours[target].name], ours[target], wanted[target], config):
            yield f"the mount {target} is {ours[target]} of {volumes[ours[target].name]}, not {wanted[target]}"


def _agrees(parsed: Parsed, volume: Volume, mount: VolumeMount, theirs: Any, config: Any) -> bool:
    kind, source = theirs["type"], theirs.get("source", "")
    if kind == "tmpfs":
        return volume.ephemeral is not None and volume.ephemeral.memory
    if volume.projected is not None:
        files, path = uploaded_files(parsed, volume), Path(source)
        if not source:
            return bool(files)
        if path.is_file():
            return files.get(mount.sub_path) == path.read_bytes()
        return files == {str(each.relative_to(path)): each.read_bytes() for each in path.rglob("*") if each.is_file()}
    if kind == "file":
        return not Path(source).is_file()
    if mount.read_only != theirs.get("read_only", False):
        return False
    if kind == "bind":
        return volume.host_path is None or Path(volume.host_path.path) == Path(source)
    if not source:
        return volume.persistent is not None and volume.persistent.per_replica is not None
    defined = config["volumes"][source]
    name = re.sub("[^a-z0-9-]+", "-", defined.get("name", source).lower()).strip("-")
    return "type" in defined.get("driver_opts", {}) or (
        volume.persistent is not None and volume.persistent.name == name
    )


def uploaded_files(parsed: Parsed, volume: Volume) -> dict[str, bytes]:
    """The files of a projected volume, by path."""
    assert volume.projected is not None
    documents: dict[tuple[str, str], Any] = {(each.kind.singular, each.metadata.name): each for each in parsed.others}
    files = {}
    for config_map in volume.projected.config_maps:
        stored = documents["configmap", config_map.name].spec
        for item in config_map.items:
            text = stored.data.get(item.key)
            files[item.path] = base64.b64decode(stored.binary_data[item.key]) if text is None else text.encode()
    for secret in volume.projected.secrets:
        files |= {item.path: documents["secret", secret.name].data[item.key] for item in secret.items}
    return files
