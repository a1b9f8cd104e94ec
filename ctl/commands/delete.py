"""Implements `delete`, which deletes resources by name, label or manifest."""

from collections.abc import Callable, Iterable, Sequence
from functools import partial
from typing import TYPE_CHECKING, Annotated, Final

import typer

from cloudless.changes.finding import Finding, Reason
from cloudless.core.translated.compose_settings import ComposeSettings
from cloudless.ctl import resources
from cloudless.ctl.app import App
from cloudless.ctl.arguments import duration_ms, usage
from cloudless.ctl.cli import options
from cloudless.ctl.cli.tree import Command, command, with_examples
from cloudless.ctl.client.client import gather
from cloudless.ctl.commands.dag_image import dag_image
from cloudless.ctl.output.errors import naming
from cloudless.ctl.resources import Resource, kinds, manifests
from cloudless.ctl.resources.namespace import manifests as namespaces
from cloudless.ctl.resources.replica import wait as replicas
from cloudless.ctl.resources.resource import default_namespace
from cloudless.ctl.resources.selection import selected
from cloudless.ctl.resources.targets import targets
from cloudless.ctl.resources.volume import deletion
from cloudless.ctl.resources.volume import wait as volume_wait
from cloudless.ctl.resources.workload import wait as waiting
from cloudless.ctl.resources.workload.resource import WORKLOAD
from cloudless.deploy import compose_apps, leftovers
from cloudless.deploy.deletion import check_manifests
from cloudless.errors import CloudlessError, NotFound

if TYPE_CHECKING:
    from cloudless.manifest import NamespaceManifest

LINES_MAX: Final = 50
_NOTHING: Final = "; nothing was deleted"

Target = tuple[Resource, str, str]  # type, namespace, name


def run(
    app: App,
    what: Annotated[
        tuple[str, ...],
        typer.Argument(metavar="[TYPE NAME... | TYPE/NAME...]", autocompletion=options.complete_targets),
    ] = (),
    *,
    files: Annotated[tuple[str, ...], options.manifests("Delete the resources in these manifests.")] = (),
    recursive: options.Recursive = False,
    profiles: options.Profiles = (),
    env_files: options.EnvFiles = (),
    project_name: options.ProjectName = "",
    project_directory: options.ProjectDirectory = "",
    selector: options.Selector = "",
    every: Annotated[
        bool, typer.Option("--all", help="Every resource of the type in the namespace, or every node.")
    ] = False,
    yes: Annotated[
        bool, typer.Option("--yes", help="Confirm that -l or --all may delete volumes or fabric-wide resources.")
    ] = False,
    volumes: Annotated[
        bool, typer.Option("--volumes", help="Also destroy the volumes of the manifests or workloads.")
    ] = False,
    erase_data: options.EraseData = False,
    force: Annotated[bool, typer.Option("--force", help="Remove a node even if it has replicas.")] = False,
    allow_wider: options.AllowWider = False,
    ignore_not_found: options.IgnoreNotFound = False,
    wait: Annotated[bool, typer.Option("--wait", help="Wait until workloads, replicas and volumes are gone.")] = False,
    timeout: options.Timeout = "2m",
) -> int:
    """Delete resources by name, label or manifest.

    -l and --all take one type, or several as in jobs,services. They do not support replicas, tokens and users.

    A deleted replica stops gracefully, and its workload replaces it.

    Deleting a volume destroys its data. Volumes in manifests, and those of deleted workloads, are kept unless --volumes
    is given. A workload or replica with data in a volume that is not persistent needs --volumes or --erase-data.

    A Node or Namespace manifest deletes nothing: the node remains a member, and the resources left in the namespace are
    listed and kept.

    \b
    cloudlessctl delete workload web --wait
    cloudlessctl delete replica web-x7k2p
    cloudlessctl delete -f web.yaml
    cloudlessctl delete -f compose.yaml --volumes
    cloudlessctl delete workloads,services,secrets -l app=shop
    cloudlessctl delete node/old-laptop --force
    """
    timeout_ms = duration_ms(timeout, "--timeout")
    many = bool(selector or every)
    if files and (what or many):
        raise usage(f"either {'-l or --all' if many else 'names'} or -f, not both")
    spaces: tuple[NamespaceManifest, ...] = ()
    superseded: list[tuple[str, str]] = []
    if files:
        compose = ComposeSettings(profiles, env_files, project_name, project_directory)
        found = manifests.read_all(
            app, files, recursive=recursive, compose=compose, build=dag_image, consequence=_NOTHING
        )
        check_manifests(app.fabric, found, consequence=_NOTHING)
        superseded = leftovers.superseded(app.fabric, found, keep_used=False)
        for orphan in leftovers.orphans_of(app.fabric, found, app.fabric.are_two_directories):
            app.note(compose_apps.orphan_warning(orphan))
        spaces = found.namespaces
        named = sorted((doc for doc in found.every if doc.kind in kinds.APPLIED), key=lambda item: -item.rank())
        chosen = [(resources.load(document.kind), *document.key) for document in named]
        for node in found.nodes:  # cleaning up after a test must not remove a device from the fabric
            app.note(f"node/{node.metadata.name} stays; to remove it: cloudlessctl node remove {node.metadata.name}")
    else:
        chosen = selected(app, what, selector, confirmed=yes) if many else _named(app, what)
    if volumes and (apps := [name for resource, _, name in chosen if resource.kind.name == "App"]):
        raise usage("--volumes does not apply to apps here", f"use `cloudlessctl app delete {apps[0]} --volumes`")
    planned = deletion.plan(app, chosen, from_files=bool(files), by_selector=many, with_volumes=volumes, confirmed=yes)
    going = {(resource.kind.name, namespace, name) for resource, namespace, name in (*planned.others, *planned.volumes)}
    app.expects = partial(_is_asked_for, going, from_files=bool(files))
    # A selected resource that is gone by now was deleted concurrently.
    remove = partial(
        delete_all,
        app,
        force=force,
        allow_wider=allow_wider,
        erase_data=volumes or erase_data,
        ignore_not_found=ignore_not_found or many,
        notes=planned.destroyed,
    )
    # Workloads go first, so that one whose deletion is refused keeps what it needs.
    first = [target for target in planned.others if target[0] is WORKLOAD]
    code = remove(first, stop_at=Reason.DATA_AT_STAKE)
    code = remove([target for target in planned.others if target not in first]) or code
    if planned.volumes:
        code = remove(planned.volumes) or code
    for key in superseded:
        app.fabric.delete("ConfigMap", *key)
    for line in planned.kept_notes():
        app.note(line)
    kept = {(volume.metadata.namespace, f"volume/{volume.metadata.name}") for volume in planned.kept}
    left = namespaces.report_remaining(app, spaces, kept=kept)
    if wait:
        for resource, namespace, name in chosen:
            if resource.kind is kinds.REPLICA and not code:
                replicas.gone(app, namespace, name, timeout_ms=timeout_ms)
            if resource is WORKLOAD:
                waiting.gone(app, (namespace, name), timeout_ms=timeout_ms)
        for _, namespace, name in planned.volumes:
            volume_wait.gone(app, namespace, name, timeout_ms=timeout_ms)
    return code or left


delete = command("delete")(run)


def deleter(kind: str, help: str, example: str) -> Command:
    """Builds the command `KIND delete`."""

    @command("delete", help=with_examples(help, f"{kind} delete {example}"))
    def delete_named(app: App, *, names: options.GroupNames, ignore_not_found: options.IgnoreNotFound = False) -> int:
        return run(app, tuple(f"{kind}/{name}" for name in names), ignore_not_found=ignore_not_found)

    return delete_named


def _is_asked_for(going: set[tuple[str, str, str]], finding: Finding, *, from_files: bool) -> bool:
    """Returns whether a finding is an expected result of deleting the resources in `going`.

    The deletions are concurrent, so a workload may lose its secret just before it goes itself.
    """
    if finding.reason == Reason.CHANGED_OUTSIDE_APP:
        return from_files
    return finding.reason != Reason.REACH_WIDENED and (finding.kind, finding.namespace, finding.name) in going


def _named(app: App, what: tuple[str, ...]) -> list[Target]:
    """Returns the type, namespace and name of each resource that the arguments name."""
    found = [(resources.find(word), name) for word, name in targets(what)]
    return [(resource, default_namespace(app, resource.kind), name) for resource, name in found]


def _cause(target: Target, error: CloudlessError) -> str:
    """Returns the error's message, naming the resource. A missing resource is reported as `get` reports it."""
    resource, namespace, name = target
    if not isinstance(error, NotFound):
        return naming(resource.singular, namespace, name, error.message)
    return f"{resource.singular} {name!r} was not found" + (f" in namespace {namespace}" if namespace else "")


def delete_all(
    app: App,
    chosen: Sequence[Target],
    *,
    force: bool,
    ignore_not_found: bool,
    notes: Callable[[Target], Iterable[str]],
    allow_wider: bool = False,
    erase_data: bool = False,
    stop_at: str = "",
) -> int:
    """Deletes the targets concurrently and prints each result. Returns the first failure's exit status, or 0. Exits
    afterwards if a failure has the reason `stop_at`."""
    consents = {"ProxyConfig": allow_wider, "Workload": erase_data, "Replica": erase_data, "App": erase_data}
    jobs = []
    for resource, namespace, name in chosen:
        if resource.delete is None:
            raise usage(f"{resource.plural} cannot be deleted")
        jobs.append(partial(resource.delete, app, namespace, name, consents.get(resource.kind.name, force)))
    code = deleted = 0
    outcomes = list(gather(jobs))
    for target, outcome in zip(chosen, outcomes, strict=True):
        resource, _, name = target
        if isinstance(outcome, CloudlessError):
            if not (isinstance(outcome, NotFound) and ignore_not_found):
                app.note_error(outcome, _cause(target, outcome))
                code = code or outcome.exit_code
            continue
        deleted += 1
        if len(jobs) <= LINES_MAX:
            app.print(f"{resource.singular}/{name} {resource.deleted_word}")
            for line in notes(target):
                app.note(line)
    if len(jobs) > LINES_MAX:
        app.print(f"{deleted} deleted")
    if stop_at and any(isinstance(outcome, CloudlessError) and outcome.reason == stop_at for outcome in outcomes):
        raise typer.Exit(code)
    return code
