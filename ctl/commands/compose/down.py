"""Implements `compose down`, which removes a project's services. Its app keeps its settings and revisions."""

import re
from collections.abc import Collection, Mapping, Sequence
from contextlib import suppress
from typing import TYPE_CHECKING, Annotated, Any, Final, Literal

import typer

from cloudless.api import rpc
from cloudless.api.v1 import app_pb2, spec_pb2
from cloudless.changes.finding import Reason
from cloudless.core.syntax.labels import COMPOSE_PROJECT
from cloudless.core.translated.compose_names import dns_label, label_value
from cloudless.ctl import resources
from cloudless.ctl.app import App
from cloudless.ctl.cli import options
from cloudless.ctl.cli.tree import command
from cloudless.ctl.commands import delete
from cloudless.ctl.commands.compose import DryRun, RemoveOrphans, Services, guests, images, proxy, stopping
from cloudless.ctl.commands.compose.project import Project
from cloudless.ctl.output.file_names import change_lines
from cloudless.ctl.resources.app.audiences import ways_in
from cloudless.ctl.resources.volume import deletion
from cloudless.ctl.resources.volume import wait as volume_wait
from cloudless.ctl.resources.volume.resource import VOLUME, uses
from cloudless.ctl.resources.workload import wait as waiting
from cloudless.deploy import compose_apps
from cloudless.deploy.compose_apps import Name, service_of
from cloudless.deploy.fabric import Fabric
from cloudless.errors import NotFound
from cloudless.resources.app import updates
from cloudless.wording import listed

if TYPE_CHECKING:
    from cloudless.api.v1 import types_pb2

_TIMEOUT_MS: Final = 600_000
_OF_LOCAL_PATH: Final = re.compile(r".*-[0-9a-f]{6}")


@command("down")
def down(
    app: App,
    *,
    names: Services = (),
    volumes: Annotated[
        bool, typer.Option("-v", "--volumes", help="Also destroy the named and anonymous volumes.")
    ] = False,
    remove_orphans: RemoveOrphans = False,
    rmi: Annotated[
        Literal["local", "all"] | None,
        typer.Option("--rmi", help="Also remove images from the nodes: those that were built, or all."),
    ] = None,
    grace_s: stopping.Grace = -1,
    erase_data: options.EraseData = False,
    dry_run: DryRun = False,
) -> int:
    """Stop and remove the project's services, and wait until they are gone.

    The app keeps its settings and revisions, so `up` continues its history. Volumes are kept unless -v is given. As in
    Compose, -v spares external volumes and the data of bind mounts such as ./data.

    \b
    cloudlessctl compose down
    cloudlessctl compose down -v --remove-orphans
    """
    app.flush_lines()
    app.expects = lambda finding: finding.reason in (Reason.CHANGED_OUTSIDE_APP, Reason.ROUTE_BROKEN)
    project, deployed = Project.of(app), app.fabric
    project.use_file_names()
    namespace, name = project.key
    record = compose_apps.find_app(deployed, namespace, project.name)
    compose_apps.check_app(record, project.name)
    # The coordinator would refuse the deletion too, but only after the services have stopped.
    if record is not None and record.update.updates and updates.blocks_changes(last := record.update.updates[-1]):
        raise updates.in_progress(namespace, name, updates.activity(last))
    stored = compose_apps.stored_resources(deployed, namespace, project.name)
    project.names.learn("Ingress", [resource for key, resource in stored.items() if key[0] == "Ingress"])
    workloads = {key[1]: item for key, item in stored.items() if key[0] == "Workload"}
    configs = [item for item in compose_apps.proxy_configs(stored) if service_of(item) in map(label_value, names)]
    proxy.refuse_unrecorded(project, names)
    services = project.services(names)
    chosen = {label_value(service.name) for service in services}
    orphans = compose_apps.orphans(workloads.values(), project.model) if project.has_file else []
    chosen |= set(map(service_of, orphans)) if remove_orphans else set()
    going = {key: item for key, item in workloads.items() if service_of(item) in chosen}
    going |= {key: item for key, item in workloads.items() if compose_apps.is_one_off(item) and not names}
    if not names:  # `run` leaves a service without replicas, also one of another profile
        going |= {key: item for key, item in workloads.items() if _has_no_replicas(item) and item not in orphans}
    staying = workloads.keys() - going.keys()
    own = compose_apps.needed_by(stored, going) | compose_apps.with_secrets(stored, configs) if names else stored.keys()
    gone = [key for key in stored if key in own and key[0] != "Volume"]
    gone = [key for key in gone if key not in compose_apps.needed_by(stored, staying)]
    left = [item for item in compose_apps.proxy_configs(stored) if ("ProxyConfig", item.metadata.name) not in gone]
    gone = [key for key in gone if key not in compose_apps.with_secrets(stored, left)]
    destroyed, kept = _volumes(project, deployed, record, stored, going, destroy=volumes, names=names)
    for orphan in orphans:
        if orphan.metadata.name in staying:
            app.note(compose_apps.orphan_warning(orphan, "add --remove-orphans"))
    if not (stored or record):
        app.note(f"warning: the project {project.name!r} has nothing in namespace {namespace}")
    data = deletion.Deletion([], [(VOLUME, namespace, volume.metadata.name) for volume in destroyed], kept)
    data.records = dict(zip(data.volumes, destroyed, strict=True))
    alone = [service.name for service in guests.without_host(services)]
    guests.note_others(app, project, [service for service in services if service.name not in alone], "is removed")
    for guest in alone:
        app.note(f"note: {guest} shares the replica of another service, so it is stopped instead of removed")
    if dry_run:
        _print_deleted(app, [*gone, *(("Volume", volume) for _, _, volume in data.volumes)], suffix=" (dry run)")
        return 0
    # A stop follows the order of the dependencies, which a deletion ignores.
    stopping.stop_services(
        app,
        [service for service in project.deployed() if service.key[1] in going or service.name in alone],
        grace_ms=0 if grace_s < 0 else max(1, 1000 * grace_s),
        erase_data=volumes or erase_data,
        before_deletion=True,
    )
    if compose_apps.is_app_of(record, project.name) and not staying and not names:
        request = app_pb2.DeleteAppRequest(namespace=namespace, name=name, keep_record=True, erase_data=True)
        changes = rpc.DeleteApp(app.client, request).changes
        gone = [(change.kind, change.name) for change in changes if change.changed == "deleted"]
    else:
        _delete(app, gone)
    _print_deleted(app, gone)
    for workload_name in going:
        waiting.gone(app, (namespace, workload_name), timeout_ms=_TIMEOUT_MS)
    code = delete.delete_all(app, data.volumes, force=False, ignore_not_found=True, notes=data.destroyed)
    for _, _, volume_name in data.volumes if not code else ():
        volume_wait.gone(app, namespace, volume_name, timeout_ms=_TIMEOUT_MS)
    if rmi is not None:
        code = images.remove(app, project, list(going.values()), only_built=rmi == "local") or code
    unselected = [workloads[name] for name in sorted(staying) if workloads[name] not in orphans and not names]
    _note_what_remains(app, project, unselected)
    for line in data.kept_notes():
        app.note(line)
    return code


def _delete(app: App, targets: Sequence[Name]) -> None:
    """Deletes each named resource in the namespace, ignoring those that are already gone. The coordinator has agreed
    to the loss of the workloads' files when it stopped them."""
    for kind, name in targets:
        remove = resources.find(kind.lower()).delete
        assert remove is not None
        with suppress(NotFound):
            remove(app, app.namespace, name, kind == "Workload")


def _print_deleted(app: App, deleted: Sequence[Name], *, suffix: str = "") -> None:
    changes = [(kind, name, "deleted") for kind, name in deleted]
    app.print_lines(line + suffix for line in change_lines(changes, verbose=app.settings.verbose))


def _note_what_remains(app: App, project: Project, unselected: Sequence[types_pb2.Workload]) -> None:
    """Prints the workloads and domains that remain after `down`.

    `unselected` are the workloads of profiles that are not enabled.
    """
    if unselected:
        names = listed([f"workload/{workload.metadata.name}" for workload in unselected])
        remedy = "to remove all: cloudlessctl compose --profile '*' down"
        app.note(f"note: still deployed, in a profile that is not enabled: {names}; {remedy}")
    domains = {way.host: way.taken_down for way in ways_in(app, *project.key) if way.domain and way.taken_down}
    for host, service in domains.items():
        until = f"`{project.command_to_start(service)}`"
        app.note(f"domain {host} is kept with its audience, and answers 503 until {until}")


def _volumes(
    project: Project,
    deployed: Fabric,
    record: Any | None,
    stored: Mapping[Name, Any],
    going: Mapping[str, Any],
    *,
    destroy: bool,
    names: Sequence[str],
) -> tuple[list[Any], list[Any]]:
    """Returns the volumes to destroy, and the project's others. One that another workload mounts is never destroyed."""
    present = [volume for volume in deployed.listed("Volume", [project.key], "") if not volume.deleting]
    others = [item for item in deployed.listed("Workload", [project.key], "") if item.metadata.name not in going]
    every = [volume.metadata.name for volume in present]
    earlier = compose_apps.anonymous_volumes_of(record, every)
    named = _named(project, names, [name for kind, name in stored if kind == "Volume"])
    destroyed, kept = [], []
    for volume, name in zip(present, every, strict=True):
        is_mounted = any(uses(workload, name) for workload in going.values())
        if any(uses(workload, name) for workload in others if not workload.deleting) or (names and not is_mounted):
            continue
        is_ours = ("Volume", name) in stored or (name in named and COMPOSE_PROJECT not in volume.metadata.labels)
        is_anonymous = any(uses(workload, name, per_replica_only=True) for workload in going.values())
        if destroy and (is_anonymous or (is_ours and name in named)):
            destroyed.append(volume)
        elif is_ours or is_anonymous or name in earlier:
            kept.append(volume)
    return destroyed, kept


def _named(project: Project, names: Sequence[str], labelled: Sequence[str]) -> Collection[str]:
    """Returns the named volumes of these services or the enabled ones, without external volumes."""
    if not project.has_file:
        return [name for name in labelled if not _OF_LOCAL_PATH.fullmatch(name)]
    declared = project.model.volumes_of(project.model.services.keys() & (names or project.model.enabled)).items()
    return [
        dns_label(str(volume.get("name") or f"{project.name}_{key}"))
        for key, volume in declared
        if volume.get("external") in (None, False, "false")
    ]


def _has_no_replicas(workload: types_pb2.Workload) -> bool:
    """Returns whether the workload is a service that is scaled to zero."""
    return bool(workload.spec.type == spec_pb2.WORKLOAD_TYPE_SERVICE and not workload.spec.replicas)
