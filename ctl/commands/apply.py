"""`apply`: creates or updates resources from manifests. If any manifest is invalid, nothing is applied."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator, Sequence
from functools import partial
from itertools import groupby
from typing import TYPE_CHECKING, Annotated, Any, Final, Literal

import typer

from cloudless.api import rpc
from cloudless.api.v1 import control_pb2
from cloudless.client._manifests import workload_batches
from cloudless.compose_settings import ComposeSettings
from cloudless.core.syntax.labels import COMPOSE_SERVICE
from cloudless.ctl import resources
from cloudless.ctl.app import App
from cloudless.ctl.arguments import duration_ms
from cloudless.ctl.cli import options
from cloudless.ctl.cli.tree import command
from cloudless.ctl.commands.compose import deploying
from cloudless.ctl.commands.dag_image import dag_image
from cloudless.ctl.output import formats
from cloudless.ctl.output.errors import naming
from cloudless.ctl.resources import manifests
from cloudless.ctl.resources.namespace import manifests as namespaces
from cloudless.ctl.resources.node import manifests as nodes
from cloudless.ctl.resources.workload.deployed import DeployedResources
from cloudless.deployed import compose_updates
from cloudless.deployed.compose_requests import split_apps
from cloudless.errors import BY_CODE, CloudlessError, Internal, from_code
from cloudless.request_size import check_request_size
from cloudless.resources import KINDS, NAMESPACE, WORKLOAD

if TYPE_CHECKING:
    from cloudless.manifest import Parsed
    from cloudless.resources.document import Document

LINES_MAX: Final = 50  # above it a summary is shown instead of a line each
_NOTHING: Final = deploying.NOTHING
_WORDS: Final = {"created": "created", "updated": "configured", "unchanged": "unchanged"}


@command("apply", bare_flags={"--dry-run": "client"})
def apply(
    app: App,
    *,
    files: options.Manifests = (),
    recursive: options.Recursive = False,
    profiles: options.Profiles = (),
    env_files: options.EnvFiles = (),
    project_name: options.ProjectName = "",
    project_directory: options.ProjectDirectory = "",
    dry_run: Annotated[
        Literal["none", "client", "server"],
        typer.Option(
            "--dry-run",
            show_default=False,
            help="client (the bare flag): only validate; server: report what would change.",
        ),
    ] = "none",
    wait: Annotated[
        bool, typer.Option("--wait", help="Wait until replicas are ready, jobs have finished and routes are applied.")
    ] = False,
    timeout: options.Timeout = "5m",
    no_build: Annotated[
        bool, typer.Option("--no-build", help="Keep the deployed images of Compose services with `build:`.")
    ] = False,
    take_over: Annotated[
        bool,
        typer.Option(
            "--take-over",
            help="Replace resources of the same name that belong to another Compose project, or to none, and use "
            "their volumes. Without it, the apply is refused and lists them.",
        ),
    ] = False,
    erase_data: options.EraseData = False,
    registry_auth: options.RegistryAuth = None,
    import_data: options.ImportData = None,
    read_with: options.ReadWith = None,
    format: Annotated[str, options.output("table", "name", "json", "yaml")] = "table",
) -> int:
    """Create or update resources from manifests.

    Kubernetes manifests and Compose files are accepted too. A Compose service with `build:` is built by the local
    docker, podman or buildah (CLOUDLESS_BUILDER chooses one), and its image is sent to the nodes. A project that
    `compose up` has made an app is applied as that app.

    Airflow's DAG files, or a directory of them, become workflows. They are run on this machine to read them, and built
    into an image with their requirements.txt.

    All documents are validated first. If one is invalid, every problem is printed and nothing is applied. Policies,
    secrets and services are applied before workloads. A Node manifest sets labels and taints, and keeps those that it
    does not name. NoExecute taints are applied last, after the workloads that tolerate them have been accepted. A
    namespace needs no manifest. The output ends with the addresses of the published ports.

    \b
    cloudlessctl apply -f web.yaml --wait
    cloudlessctl apply -f deploy/ -R --dry-run=server
    cloudlessctl apply -f dags/
    generate | cloudlessctl apply -f -
    """
    timeout_ms = duration_ms(timeout, "--timeout")
    compose = ComposeSettings(profiles, env_files, project_name, project_directory, import_data=bool(import_data))
    read = manifests.read_all(
        app,
        files,
        recursive=recursive,
        compose=compose,
        build=dag_image,
        consequence=_NOTHING,
        offline=dry_run == "client",
    )
    namespaces.note_no_action(app, read.namespaces)
    suffix = f" ({dry_run} dry run)" if dry_run != "none" else ""
    if dry_run == "client":
        _print_manifests(app, [each for each in read.documents if each.kind is not NAMESPACE], format, suffix)
        return 0
    server = dry_run == "server"
    wanted = deploying.Options(
        settings=compose,
        timeout_ms=timeout_ms,
        cause="apply",
        dry_run=server,
        build=not no_build,
        take_over=take_over,
        erase_data=erase_data,
        import_data=import_data,
        registry_auth=registry_auth,
        read_with=read_with or "",
    )
    deployed = DeployedResources(app)
    if dag_images := read.dags:
        from cloudless.ctl.commands.workflow.building import dags
        from cloudless.ctl.resources.dags import removed

        removed_dags = removed.find(app, read)
        read = dags.with_images(app, read, build=not server)
    whole = deploying.prepare(app, read, wanted)
    deployed.note_orphans(whole)
    read, projects = split_apps(whole)
    apps = [deploying.AppApply(app, own, model, wanted) for own, model in projects]
    batches = list(workload_batches(read.manifests, dry_run=server, erase_data=erase_data))
    for batch in batches:  # before the first write
        batch.take_over = take_over
        check_request_size(batch)
    if not server:
        _refuse_in_advance(app, read, erase_data=erase_data)
    superseded = compose_updates.superseded(deployed, read)
    changes = nodes.changes(app, read.nodes, consequence=_NOTHING)
    if server and any(change.is_due for change in changes):
        nodes.check_role(app)
    for change in changes:
        change.put_before_workloads(dry_run=server)
    deploying.upload(app, read, wanted)
    registered = [each for each in read.documents if each.kind in KINDS]
    of_helm = _helm_secrets(deployed, registered)
    before = _put(app, [each for each in registered if each.kind.apply_order < WORKLOAD.apply_order], dry_run=server)
    _warn_of_new_values(app, of_helm, before, dry_run=server)
    of_apps = [outcome for each in apps for outcome in _outcomes(app, each.send(), dry_run=server)]
    before += [each for each in of_apps if each.kind not in ("Workload", "Ingress")]
    outcomes = [each.outcome for each in of_apps if each.kind == "Workload"] + [
        outcome for batch in batches for outcome in rpc.ApplyWorkloads(app.client, batch).outcomes
    ]
    accepted = not any(outcome.error_code for outcome in outcomes)
    for change in changes:
        change.put_after_workloads(accepted=accepted, dry_run=server)
    after = _put(app, [each for each in registered if each.kind.apply_order >= WORKLOAD.apply_order], dry_run=server)
    after += [each for each in of_apps if each.kind == "Ingress"]
    changed = [_ResourceOutcome("Node", each.manifest.key, each.changed, each.revision, each.error) for each in changes]
    published = _published(app, before) if not server else []
    failure = _report(app, [*changed, *before, *outcomes, *after], format, suffix)
    if dag_images and not server:
        created = {each.name for each in (*before, *after) if (each.kind, each.changed) == ("Workflow", "created")}
        dags.begin(app, dag_images, created)
    if dag_images and not failure:
        removed.pause(app, removed_dags, dry_run=server)
    if format == "table" and not server:
        from cloudless.ctl.resources.workload import pinned_tags

        pinned_tags.note_unchecked(app, read.manifests, outcomes)
    if any(COMPOSE_SERVICE in each.metadata.labels for each in whole.manifests):
        deployed.note_idle(outcomes)
    if accepted and not server:
        deployed.remove(superseded)
    if not server:
        deployed.remove_former_routes(read)
    if wait and not suffix:
        from cloudless.ctl.resources.workload import image_volumes
        from cloudless.ctl.resources.workload import wait as waiting

        keys = [(outcome.namespace, outcome.name) for outcome in outcomes if not outcome.error_code]
        if keys:
            done = partial(waiting.print_available, app) if format == "table" else lambda _: None
            waiting.available(app, keys, timeout_ms=timeout_ms, done=done)
        if services := {each.key for each in whole.documents if COMPOSE_SERVICE in each.metadata.labels} & set(keys):
            image_volumes.warn_of_ephemeral(app, services)
        if ingresses := [(each.namespace, each.name) for each in after if each.kind == "Ingress"]:
            from cloudless.ctl.resources.ingress import wait as serving

            for ingress in serving.settled(app, ingresses, timeout_ms=timeout_ms):
                serving.report(app, ingress, table=format == "table" and len(ingresses) <= LINES_MAX)
    elif any(each.kind == "Ingress" and each.record and not each.record.status.nodes for each in after):
        app.note(deploying.NO_INGRESS_NODE)
    if format == "table":
        app.print_lines(published)
    if wait and published:
        from cloudless.ctl.resources.service.published import require_open

        require_open(app, [each.record for each in before if each.kind == "Service"])
    return failure


def _helm_secrets(deployed: DeployedResources, documents: Sequence[Document]) -> dict[tuple[str, str], int]:
    """The current version of each stored secret that a chart made, in the namespaces of these secrets."""
    keys = [each.key for each in documents if each.kind.name == "Secret"]
    stored = deployed.listed("Secret", keys, "app.kubernetes.io/managed-by=Helm")
    return {(each.metadata.namespace, each.metadata.name): each.version for each in stored}


def _warn_of_new_values(
    app: App, versions: dict[tuple[str, str], int], outcomes: Sequence[_ResourceOutcome], *, dry_run: bool
) -> None:
    for each in (each for each in outcomes if each.kind == "Secret"):
        if (old := versions.get((each.namespace, each.name))) and each.record.version != old:
            undo = f"`cloudlessctl -n {each.namespace} secret rollback {each.name} --to-version {old}`"
            app.note(
                f"warning: the values of secret/{each.name} {'would change' if dry_run else 'have changed'}, and "
                f"`helm template` generates new passwords each time. If a database still has the old one, {undo} "
                f"restores it; `cloudlessctl app apply --chart` keeps generated values"
            )


def _outcomes(app: App, answer: Any, *, dry_run: bool) -> Iterator[_ResourceOutcome]:
    for change in answer.changes:
        if change.changed in _WORDS:
            is_read = not dry_run and change.kind in ("Service", "Ingress")
            record = resources.find(change.kind.lower()).get(app, change.name) if is_read else None
            yield _ResourceOutcome(change.kind, (app.namespace, change.name), change.changed, 0, record=record)
        elif change.changed == "deleted" and change.kind == "Ingress":
            app.note(f"note: ingress/{change.name} is deleted, because no label defines its route any more")


def _refuse_in_advance(app: App, read: Parsed, *, erase_data: bool) -> None:
    """The coordinator would refuse each such workload anyway, but only after the rest of its project was applied."""
    workloads = [each for each in read.manifests if COMPOSE_SERVICE in each.metadata.labels]
    may_allow = any(each.kind.name in ("Policy", "HostGrant") for each in read.documents)  # they are applied first
    refused = [
        outcome
        for batch in workload_batches(workloads, dry_run=True, erase_data=erase_data)
        for outcome in rpc.ApplyWorkloads(app.client, batch).outcomes
        if outcome.error_reason == "DataAtStake" or (outcome.error_reason == "PolicyDenied" and not may_allow)
    ]
    if refused:
        first = refused[0]
        message = "; ".join(f"workload/{each.name}: {each.error_message}" for each in refused[:LINES_MAX])
        raise from_code(first.error_code, message + _NOTHING, reason=first.error_reason, remedy=first.error_remedy)


def _published(app: App, applied: Sequence[_ResourceOutcome]) -> list[str]:
    """Records in each service's outcome where its node ports are reachable, and returns summary lines."""
    services = {(each.namespace, each.name): each for each in applied if each.kind == "Service"}
    if not services:
        return []
    from cloudless.ctl.resources.service import published

    reported = published.reported(app, [each.record for each in services.values()])
    for outcome, service in zip(services.values(), reported, strict=True):
        outcome.record = service
    ports = published.published_ports(app, [each.record for each in services.values()])
    for port in (each for each in ports if not each.problem):
        where = {"node": port.node, "address": port.address, "port": port.port, "protocol": port.protocol}
        services[port.namespace, port.service].published.append({**where, "targetPort": port.target_port})
    return list(published.summary(ports))


def _print_manifests(app: App, parsed: Sequence[Document], format: str, suffix: str) -> None:
    if format in ("json", "yaml"):
        from cloudless.manifest import encode

        formats.print_documents(app, format, [encode.document(item) for item in parsed])
        return
    if len(parsed) > LINES_MAX:
        app.print(f"{len(parsed)} manifests are well formed{suffix}")
        return
    for item in parsed:
        app.print(
            f"{item.kind.singular}/{item.metadata.name}" + ("" if format == "name" else f" is well formed{suffix}")
        )


def _put(app: App, documents: Sequence[Document], *, dry_run: bool) -> list[_ResourceOutcome]:
    """Writes documents of registered kinds, in order. Raises the first CloudlessError."""
    outcomes = []
    for kind, group in groupby(documents, key=lambda document: document.kind):
        put, of_kind = resources.load(kind).put, list(group)
        assert put is not None
        for document, answer in zip(of_kind, put(app, of_kind, dry_run=dry_run), strict=True):
            record = getattr(answer, kind.singular)
            outcomes.append(_ResourceOutcome(kind.name, document.key, answer.changed, record.revision, record=record))
    return outcomes


class _ResourceOutcome:
    """The outcome of a resource that is not a workload. `kind` is spelled as in the manifest."""

    def __init__(
        self,
        kind: str,
        key: tuple[str, str],
        changed: str,
        revision: int,
        error: CloudlessError | None = None,
        *,
        record: Any = None,
    ) -> None:
        self.kind, self.record = kind, record
        self.published: list[dict[str, Any]] = []
        namespace, name = key
        self.outcome = control_pb2.ApplyOutcome(namespace=namespace, name=name, changed=changed, revision=revision)
        if error is not None:
            self.outcome.error_code, self.outcome.error_reason = error.code, error.reason
            self.outcome.error_message, self.outcome.error_remedy = error.message, error.remedy

    def __getattr__(self, name: str) -> Any:
        return getattr(self.outcome, name)


def _kind(outcome: Any) -> str:
    return outcome.kind.lower() if isinstance(outcome, _ResourceOutcome) else "workload"


def _full_name(outcome: Any) -> str:
    return f"{_kind(outcome)}/{outcome.name}"


def _data(outcome: Any) -> dict[str, Any]:
    if isinstance(outcome, _ResourceOutcome):
        published = {"published": outcome.published} if outcome.published else {}
        return {"kind": outcome.kind, **formats.plain(outcome.outcome), **published}
    return formats.plain(outcome)


def _report(app: App, outcomes: Sequence[Any], format: str, suffix: str) -> int:
    """Prints each outcome. Returns the exit status of the first failure, or 0."""
    refused = [outcome for outcome in outcomes if outcome.error_code]
    if format in ("json", "yaml"):
        formats.print_documents(app, format, [_data(outcome) for outcome in outcomes])
    else:
        _lines(app, outcomes, format, suffix)
    for outcome in refused:
        message = outcome.error_message or outcome.error_code
        app.note(f"error: {naming(_kind(outcome), outcome.namespace, outcome.name, message)}")
        if outcome.error_remedy:
            app.note(f"hint: {outcome.error_remedy}")
    if not refused:
        return 0
    cls: type[CloudlessError] = BY_CODE.get(refused[0].error_code, Internal)
    return cls.exit_code


def _lines(app: App, outcomes: Sequence[Any], format: str, suffix: str) -> None:
    done = [outcome for outcome in outcomes if not outcome.error_code]
    many = len(outcomes) > LINES_MAX
    for outcome in done:
        if format == "name":
            app.print(_full_name(outcome))
        elif not many or (outcome.changed != "unchanged" and len(done) <= 2 * LINES_MAX):
            app.print(f"{_full_name(outcome)} {_WORDS.get(outcome.changed, outcome.changed)}{suffix}")
    if many and format != "name":
        counts = Counter(_WORDS.get(outcome.changed, outcome.changed) for outcome in done)
        parts = [f"{counts[word]} {word}" for word in _WORDS.values() if counts[word]]
        refused = len(outcomes) - len(done)
        app.print(", ".join(parts + ([f"{refused} refused"] if refused else [])) + suffix)
