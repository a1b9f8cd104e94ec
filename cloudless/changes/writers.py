"""Checks that a volume has no second writer of the same program, unless the volume allows several.

The lock file of a database does not stop a second server in another container, and the two lose committed rows.
"""

from __future__ import annotations

import re
from collections import defaultdict
from collections.abc import Collection, Hashable, Iterator
from dataclasses import replace
from typing import Final

from cloudless.changes.change import Change, Key, Resource, Stored
from cloudless.changes.finding import Finding, Level, Reason
from cloudless.changes.properties import Breach, broken
from cloudless.core.rules.image import BUILT_REGISTRY
from cloudless.core.spec import Container, WorkloadType
from cloudless.core.syntax.labels import BIND_DIRECTORY, BIND_FILE, COMPOSE_CONTENT, WRITERS
from cloudless.core.translated.compose_names import repository

# The server of a database's image, as the command of a container or of its shell script.
_SERVER: Final = re.compile(
    r"(\A|[;&|\n]|exec |-c |entrypoint\S* |gosu \S+ ) *(\S*/)?"
    r"(postgres|mysqld(_safe)?|mariadbd|mongod|(redis|valkey|keydb)-server|influxd|etcd)(\s|\Z)"
)
# These only hand out the files of a volume, so any number of them may mount it.
_FILE_SERVERS: Final = frozenset(
    {"nginx", "nginx-unprivileged", "openresty", "httpd", "apache2", "caddy", "lighttpd", "darkhttpd", "thttpd"}
)
_SEARCHED_MAX: Final = 2000  # characters of a command


def findings(change: Change) -> Iterator[Finding]:
    """Yields a finding for each volume to which the change gives a second writer."""
    for finding in broken(change, has_one_writer):
        _, namespace, name = key = finding.kind, finding.namespace, finding.name
        for user in change.result.linked("Workload", namespace, ("Volume", name)):
            if user.key in change.intent.left_behind:  # plain `apply` has no such flag
                step = "compose up --remove-orphans" if user.app else f"delete {user} service/{user.metadata.name}"
                remedy = f"{user} is an orphan; if you renamed the service, run: cloudlessctl -n {namespace} {step}"
                finding = replace(finding, remedy=remedy)
        yield replace(finding, level=Level.REFUSAL.value) if _is_refused(change, key) else finding


def _is_refused(change: Change, key: Key) -> bool:
    """Returns whether a second writer is refused: the volume had no such pair, and nobody has consented."""
    intent = change.intent
    app = change.before.get(("App", intent.app.namespace, intent.app.name)) if intent.app else None
    is_return = intent.is_rollback and app is not None and app.spec.current.may_return  # nobody is there to consent
    if intent.accepts_loss or is_return:
        return False
    states = (change.before, intent.last_revision())  # the second knows an app that is down
    counts = [len(alike) for state in states for alike in _writers(state, key, change.written).values()]
    return max(counts, default=0) <= 1


def has_one_writer(state: Stored, around: Collection[Key]) -> Iterator[Breach]:
    """Yields one breach for each volume path with several writers of a program, whatever their number and names."""
    scaled = (found for key in around if key[0] == "Autoscaler" and (found := state.get(key)))
    keys = {*around, *(("Workload", scaler.metadata.namespace, scaler.spec.workload) for scaler in scaled)}
    for workload in filter(None, (state.get(key) for key in keys.copy() if key[0] == "Workload")):
        claims = (volume.persistent.name for volume in workload.spec.volumes if volume.persistent)
        keys.update(("Volume", workload.metadata.namespace, name) for name in claims if name)
    for key in sorted(key for key in keys if key[0] == "Volume"):
        for (_, path), alike in _writers(state, key, around).items():
            if len(alike) > 1 and any(writer.spec.type is not WorkloadType.JOB for writer in alike):
                yield Breach((key, path), _finding(key, alike))


def _writers(state: Stored, key: Key, around: Collection[Key]) -> dict[tuple[Hashable, str], list[Resource]]:
    """Returns a volume's writers by program and path in it. A workload with several replicas is listed twice."""
    found = defaultdict[tuple[Hashable, str], list[Resource]](list)
    volume = state.get(key)
    if volume is not None and _allows_several(volume):
        return found
    for workload in state.linked("Workload", key[1], ("Volume", key[2])):
        if workload.spec.type is WorkloadType.JOB and workload.key not in around:
            continue  # it has probably ended
        names = {
            source.name for source in workload.spec.volumes if source.persistent and source.persistent.name == key[2]
        }
        copies = min(_replicas_max(state, workload, volume), 2)
        for container in (container for container in workload.spec.containers if not _serves_files(container)):
            mounts = (mount for mount in container.volume_mounts if mount.name in names and not mount.read_only)
            for path in {mount.sub_path for mount in mounts if not mount.sub_path_expr}:
                found[program_of(container), path] += [workload] * copies
    return found


def _serves_files(container: Container) -> bool:
    """Returns whether the container's command, or without one its image, is a web server for files."""
    words = (word.rpartition("/")[2] for word in (*container.command, *container.args))
    program = next((word for word in words if word != "busybox"), "-")
    return (repository(container.image).rpartition("/")[2] if program.startswith("-") else program) in _FILE_SERVERS


def _allows_several(volume: Resource) -> bool:
    """Returns whether a volume may have several writers: it is read-only, marked so, or holds settings or code."""
    annotations = volume.metadata.annotations
    is_read_only = volume.spec.directory is not None and volume.spec.directory.read_only
    return is_read_only or annotations.get(WRITERS) == "many" or annotations.get(COMPOSE_CONTENT) == "settings"


def _replicas_max(state: Stored, workload: Resource, volume: Resource | None) -> int:
    """Returns how many replicas may run, autoscalers included; 1 for jobs, 1 or 2 for system types."""
    if workload.spec.type is WorkloadType.SYSTEM:  # only a share lets it run on more than one node
        return 2 if volume is not None and volume.spec.share and not volume.spec.node else 1
    if workload.spec.type in (WorkloadType.JOB, WorkloadType.CRON):
        return 1
    scalers = state.linked("Autoscaler", workload.metadata.namespace, ("Workload", workload.metadata.name))
    return int(max((workload.spec.replicas, *(scaler.spec.max_replicas for scaler in scalers))))


def program_of(container: Container) -> Hashable:
    """Returns what stays the same when an image's own server gets another version or other options. The built
    images of an app may share a name, and then only their tags tell them apart."""
    image, words = container.image, (*container.command, *container.args)
    is_server = not words or words[0].startswith("-") or _SERVER.search(" ".join(words)[:_SEARCHED_MAX])
    return image.rpartition(":")[2] if image.startswith(BUILT_REGISTRY) else repository(
        image
    ), () if is_server else words


def _finding(key: Key, writers: list[Resource]) -> Finding:
    """Returns the warning that several writers run the same program on a volume, with a remedy."""
    first, *others = dict.fromkeys(map(str, writers))
    who = f"{first} and {others[0]}" if others else f"several replicas of {first}"
    message = f"{who} run the same program on volume/{key[2]}, which damages the files of a database"
    spec, prefixes = writers[0].spec, (BIND_DIRECTORY, BIND_FILE)
    names = {source.name for source in spec.volumes if source.persistent and source.persistent.name == key[2]}
    mounts = (mount for container in spec.containers for mount in container.volume_mounts if mount.name in names)
    paths = [mount.mount_path for mount in mounts if mount.name.startswith(prefixes)]
    allow = (
        "the volume `x-cloudless: {writers: many}`"
        if writers[0].project
        else f"the volume the annotation `{WRITERS}: many`"
    )
    allow = f"the service `x-cloudless: {{volumes: {{{paths[0]}: {{writers: many}}}}}}`" if paths else allow
    step = (
        "remove one of them (to stop it is not enough)"
        if others
        else "keep one replica, also as the maximum of an autoscaler"
    )
    remedy = f"{step}; or mount it read-only; or if the program is made for several writers, give {allow}"
    return Finding(Reason.DATA_SHARED.value, Level.WARNING.value, *key, message, remedy)
