"""Converts what Compose services share: mounts through `volumes_from`, and a replica through `network_mode`."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import replace
from typing import Final

from cloudless.manifest.foreign.compose.dependencies import Need
from cloudless.manifest.foreign.compose.origins import At
from cloudless.manifest.foreign.compose.storage.mounts import Mount
from cloudless.manifest.foreign.compose.storage.uploads import RESTART_ON_CHANGE
from cloudless.manifest.foreign.compose.values import append, as_list, at_of, put, set_entry, strings, written
from cloudless.manifest.foreign.reading import Reader, Translation, Writer, word
from cloudless.yamlfile.loader import Mapping as MappingNode
from cloudless.yamlfile.loader import Node, Scalar, Sequence

_JOINED: Final = ("containers", "initContainers", "volumes", "hostAliases")
# The native fields that apply to a whole replica, with the keys that set them.
_OF_THE_REPLICA: Final = {
    "restartPolicy": "restart", "termination": "stop_grace_period", "shmSize": "shm_size", "placement": "placement",
    "replicas": "replicas", "type": "mode", "hostname": "hostname", "domainname": "domainname", "dns": "dns",
}  # fmt: skip


def service_named(reference: str, containers: Mapping[str, str], translation: Translation, at: At) -> str:
    """Returns the service of NAME, service:NAME or container:NAME. `containers` maps container names to services. For
    an unknown container, reports a problem and returns ""."""
    kind, _, name = reference.rpartition(":")
    if kind == "container" and name not in containers:
        what = f"the container {name[:60]!r} is not part of this project"
        translation.report(at, "", what, "add its service to the project, and write service:NAME")
    return containers.get(name, "") if kind == "container" else name


def lenders(source: Reader, needs: dict[str, Need], containers: Mapping[str, str]) -> list[tuple[str, bool, At]]:
    """Takes `volumes_from`, adds its services to `needs`, and returns each with whether its mounts become read-only."""
    found = []
    for text, at in strings(source, "volumes_from").items():
        if name := service_named(text.removesuffix(":ro").removesuffix(":rw"), containers, source.translation, at):
            needs.setdefault(name, Need(at))
            found.append((name, text.endswith(":ro"), at))
    return found


def borrowed(mounts: Mapping[str, Mount], *, read_only: bool) -> dict[str, Mount]:
    """Returns the mounts that a service gets through `volumes_from`: all but tmpfs."""
    lent = {target: mount for target, mount in mounts.items() if mount.kind != "tmpfs"}
    return {target: replace(mount, read_only=mount.read_only or read_only) for target, mount in lent.items()}


def join(translation: Translation, guest: Writer, host: Writer, at: At) -> None:
    """Moves the containers of the workload `guest` into the replicas of `host`."""
    for workload in (host, guest):
        _push_down_security(workload)
    policies = [word(written(writer, "spec.restartPolicy") or writer.node, "policy") for writer in (guest, host)]
    if policies[0] != policies[1] and policies[1] == "Always":
        what = "the service would be restarted like the one whose replica it joins"
        translation.report(at, "", what, "give both the same restart")
    for key, name in _OF_THE_REPLICA.items():
        own, shared = written(guest, f"spec.{key}"), written(host, f"spec.{key}")
        if shared is None:
            host.put(f"spec.{key}", own)
        elif own is not None and _plain(own) != _plain(shared):
            translation.warn(
                at,
                "",
                f"the service joins another's replica, whose {name} applies to both",
                "give both services the same value",
            )
    for path in ("spec.ordinals", RESTART_ON_CHANGE):
        host.put(path, written(guest, path))
    taken = {word(volume, "name") for volume in as_list(written(host, "spec.volumes"))}
    for key in _JOINED:
        for item in as_list(written(guest, f"spec.{key}")):
            if key != "volumes" or word(item, "name") not in taken:
                append(host, f"spec.{key}", item, at_of(item))
    notes = written(guest, "spec.replicaAnnotations")
    for key in notes.items if isinstance(notes, MappingNode) else ():
        set_entry(host, "spec.replicaAnnotations", key, word(notes or host.node, key), at)


def _push_down_security(workload: Writer) -> None:
    """Moves the workload's security context to its containers, so that it does not apply to other services in the
    replica."""
    context = written(workload, "spec.securityContext")
    if not isinstance(context, MappingNode):
        return
    own = {key: context.items.pop(key) for key in list(context.items) if key != "hostNetwork"}
    for key in ("containers", "initContainers"):
        for container in as_list(written(workload, f"spec.{key}")):
            assert isinstance(container, MappingNode)
            target = Writer(at_of(container))
            target.node = container
            stated = container.items.get("securityContext")
            put(target, "securityContext", own | getattr(stated, "items", {}) or None, at_of(context))


def _plain(node: Node) -> object:
    """Converts a YAML node into plain lists, dicts and strings."""
    if isinstance(node, Scalar):
        return node.text
    if isinstance(node, Sequence):
        return [_plain(item) for item in node.items]
    return {key: _plain(value) for key, value in node.items.items()}
