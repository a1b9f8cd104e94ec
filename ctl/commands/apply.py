"""Implements `apply`, which creates or updates resources from manifests. If one is invalid, none is applied."""

from collections import Counter
from collections.abc import Callable, Iterator, Sequence
from dataclasses import asdict, dataclass
from functools import partial
from typing import TYPE_CHECKING, Annotated, Any, Final, Literal

import typer

from cloudless.api.v1 import control_pb2
from cloudless.changes.finding import Finding
from cloudless.client._workload_status import is_stopped
from cloudless.core.syntax.labels import COMPOSE_SERVICE
from cloudless.core.translated.compose_settings import ComposeSettings
from cloudless.ctl import resources
from cloudless.ctl.app import App
from cloudless.ctl.arguments import duration_ms
from cloudless.ctl.cli import options
from cloudless.ctl.cli.tree import command
from cloudless.ctl.commands.compose.front_end import NO_INGRESS_NODE, Terminal
from cloudless.ctl.commands.dag_image import dag_image
from cloudless.ctl.output import formats
from cloudless.ctl.output.errors import naming
from cloudless.ctl.resources import manifests
from cloudless.ctl.resources.namespace import manifests as namespaces
from cloudless.ctl.resources.node import manifests as nodes
from cloudless.deploy import NOTHING, compose_apps
from cloudless.deploy.projects import split_apps
from cloudless.deploy.sequence import Options, Result
from cloudless.deploy.writes import Outcome
from cloudless.errors import FailedPrecondition
from cloudless.resources import KINDS, NAMESPACE, WORKLOAD

if TYPE_CHECKING:
    from cloudless.manifest import Parsed
    from cloudless.resources.document import Document

LINES_MAX: Final = 50  # above it a summary is shown instead of a line each
_ORDER: Final = {kind.name: kind.apply_order for kind in (*KINDS, WORKLOAD) if kind.apply_order >= WORKLOAD.apply_order}
_WORDS: Final = {"created": "created", "updated": "configured", "unchanged": "unchanged"}


@dataclass
class _WithNodes(Terminal):
    """A terminal front end for a deployment that also applies the Node manifests."""

    changes: Sequence[Any] = ()

    def before_writes(self, read: Parsed, options: Options) -> None:
        """Runs the usual first steps, then the node changes that precede the workloads. A dry run checks the role."""
        super().before_writes(read, options)
        if options.dry_run and any(change.is_due for change in self.changes):
            nodes.check_role(self.app)
        for change in self.changes:
            change.put_before_workloads(dry_run=options.dry_run)

    def after_workloads(self, options: Options, *, accepted: bool) -> None:
        """Applies the node changes that must follow the workloads, such as NoExecute taints."""
        for change in self.changes:
            change.put_after_workloads(accepted=accepted, dry_run=options.dry_run)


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
            help="Replace resources of the same name that belong to another app or Compose project, or to none, and "
            "use their volumes. Without it, the apply is refused and lists them.",
        ),
    ] = False,
    erase_data: options.EraseData = False,
    allow_wider: options.AllowWider = False,
    keep_failed: options.KeepFailed = False,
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
        consequence=NOTHING,
        offline=dry_run == "client",
    )
    namespaces.note_no_action(app, read.namespaces)
    suffix = f" ({dry_run} dry run)" if dry_run != "none" else ""
    if dry_run == "client":
        _print_manifests(app, [doc for doc in read.documents if doc.kind is not NAMESPACE], format, suffix)
        return 0
    server = dry_run == "server"
    wanted = Options(
        settings=compose,
        cause="apply",
        dry_run=server,
        take_over=take_over,
        erase_data=erase_data,
        allow_wider=allow_wider,
        keep_failed=keep_failed,
    )
    front_end = _WithNodes(
        app,
        timeout_ms,
        builds=not (no_build or server),
        import_data=import_data,
        registry_auth=registry_auth,
        read_with=read_with or "",
    )
    if dag_images := read.dags:
        from cloudless.ctl.commands.workflow.building import dags, workspace
        from cloudless.ctl.resources.dags import removed

        removed_dags = removed.find(app, read)
        read = workspace.with_workspace(app, dags.with_images(app, read, build=not server))
    if not erase_data:
        _refuse_new_passwords(app, read.documents)
    read = front_end.prepare(read, wanted)
    deployment = front_end.deployment(read, wanted)
    deployment.refuse()
    for orphan in deployment.orphans:
        app.note(compose_apps.orphan_warning(orphan))
    front_end.changes = nodes.changes(app, read.nodes, consequence=NOTHING)
    result = deployment.run()
    outcomes = list(_shown(app, result.checked(), dry_run=server))
    workloads = [outcome for outcome in outcomes if outcome.kind == "Workload"]
    changed = [
        Outcome("Node", *change.manifest.key, change.changed, change.revision, change.error)
        for change in front_end.changes
    ]
    ports, published = _published(app, outcomes) if not server else ([], [])
    failure = _report(app, [*changed, *outcomes], format, suffix, partial(_outcome_data, ports, result.findings))
    if dag_images and not failure:
        removed.pause(app, removed_dags, dry_run=server)
    if format == "table" and not server:
        from cloudless.ctl.resources.workload import pinned_tags

        pinned_tags.note_unchecked(app, split_apps(read)[0].manifests, workloads)
    if any(COMPOSE_SERVICE in manifest.metadata.labels for manifest in read.manifests):
        _note_idle(app, workloads)
    if wait and not suffix:
        from cloudless.ctl.resources.workload import image_volumes
        from cloudless.ctl.resources.workload import wait as waiting

        if keys := result.workloads:
            done = partial(waiting.print_available, app) if format == "table" else lambda _: None
            waiting.available(app, keys, timeout_ms=timeout_ms, done=done)
        has_data = any(
            manifest.spec.volumes or COMPOSE_SERVICE in manifest.metadata.labels for manifest in read.manifests
        )
        if format == "table" and has_data and any(outcome.changed != "unchanged" for outcome in outcomes):
            from cloudless.ctl.resources.volume.summary import note_protection

            note_protection(app, set(keys))
        if services := {doc.key for doc in read.documents if COMPOSE_SERVICE in doc.metadata.labels} & set(keys):
            image_volumes.warn_of_ephemeral(app, services)
        if ingresses := [(outcome.namespace, outcome.name) for outcome in outcomes if outcome.kind == "Ingress"]:
            from cloudless.ctl.resources.ingress import wait as serving

            settled = list(serving.settled(app, ingresses, timeout_ms=timeout_ms))
            for ingress in settled:
                serving.report(app, ingress, table=format == "table" and len(ingresses) <= LINES_MAX)
            serving.require_answers(settled)
    elif any(outcome.kind == "Ingress" and outcome.record and not outcome.record.status.nodes for outcome in outcomes):
        app.note(NO_INGRESS_NODE)
    if format == "table":
        app.print_lines(published)
    if wait and published:
        from cloudless.ctl.resources.service.published import require_open

        require_open(app, [outcome.record for outcome in outcomes if outcome.kind == "Service"])
    return failure


def _refuse_new_passwords(app: App, documents: Sequence[Document]) -> None:
    """Raises FailedPrecondition if a stored secret of a Helm chart would get other values. `helm template` generates
    its passwords again each time, and one rendering does not tell them from a change that the user has made."""
    secrets = {doc.key: doc for doc in documents if doc.kind.name == "Secret"}
    for stored in app.fabric.listed("Secret", list(secrets), "app.kubernetes.io/managed-by=Helm"):
        from cloudless.ctl.resources.secret.resource import STUB

        new = STUB.put(app, secrets[stored.metadata.namespace, stored.metadata.name], dry_run=True).secret
        same = {entry.key for entry in new.entries if entry.same_since or new.version == stored.version}
        if replaced := [entry.key for entry in stored.entries if entry.key not in same]:
            raise FailedPrecondition(
                f"this would replace {', '.join(replaced)} of secret/{stored.metadata.name}, which a database may "
                f"still need: `helm template` generates new passwords each time{NOTHING}",
                reason="SecretRegenerated",
                remedy="`cloudlessctl app apply NAME --chart CHART` keeps generated values; to replace them, add "
                "--erase-data",
            )


def _shown(app: App, result: Result, *, dry_run: bool) -> Iterator[Outcome]:
    """Yields the outcomes to show, with the workloads before their routes, whether or not they are in an app.

    Fetches the missing records of services and ingresses, and prints a note for each deleted ingress.
    """
    for outcome in sorted(result.outcomes, key=lambda item: _ORDER.get(item.kind, 0)):
        if outcome.changed == "deleted" and outcome.kind == "Ingress":
            app.note(f"note: ingress/{outcome.name} is deleted, because no label defines its route any more")
        elif outcome.error or (outcome.changed in _WORDS and (outcome.kind != "App" or outcome.record is not None)):
            if outcome.record is None and not dry_run and outcome.kind in ("Service", "Ingress"):
                outcome.record = resources.find(outcome.kind.lower()).get(app, outcome.name)
            yield outcome


def _note_idle(app: App, outcomes: Sequence[Outcome]) -> None:
    """Prints a note for each Compose workload that stays stopped or exited after the apply.

    `apply` does not start these, because a script that repeats it must not repeat a migration or undo a stop.
    """
    changes = {(outcome.namespace, outcome.name): outcome.changed for outcome in outcomes if not outcome.error}
    old = [key for key, changed in changes.items() if changed != "created"]
    for workload in app.fabric.listed("Workload", old, COMPOSE_SERVICE):
        key, status = (workload.metadata.namespace, workload.metadata.name), workload.status
        has_exited = changes.get(key) == "unchanged" and (status.completed or status.failed)
        if key in changes and (is_stopped(workload) or has_exited):
            state = "is stopped" if is_stopped(workload) else f"has exited with status {status.exit_code}"
            state = "has failed" if has_exited and status.failed and not status.exit_code else state
            app.note(f"note: workload/{key[1]} {state}; to start it, run `cloudlessctl compose start`")


def _published(app: App, applied: Sequence[Outcome]) -> tuple[list[object], list[str]]:
    """Returns the services' reachable node ports, and summary lines. Refreshes the services' records."""
    services = [outcome for outcome in applied if outcome.kind == "Service"]
    if not services:
        return [], []
    from cloudless.ctl.resources.service import published

    for outcome, service in zip(services, published.reported(app, [entry.record for entry in services]), strict=True):
        outcome.record = service
    ports = published.published_ports(app, [entry.record for entry in services])
    return [port for port in ports if not port.problem], list(published.summary(ports))


def _print_manifests(app: App, parsed: Sequence[Document], format: str, suffix: str) -> None:
    """Prints the result of a client dry run: the parsed manifests, or that they are well formed."""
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


def _kind_and_name(outcome: Outcome) -> str:
    return f"{outcome.kind.lower()}/{outcome.name}"


def _outcome_data(ports: Sequence[Any], findings: Sequence[Finding], outcome: Outcome) -> dict[str, object]:
    """Returns one resource's apply outcome as plain data, with its published ports and findings."""
    key, error = (outcome.kind, outcome.namespace, outcome.name), outcome.error
    message = control_pb2.ApplyOutcome(
        namespace=key[1], name=key[2], changed=outcome.changed, revision=outcome.revision
    )
    if error is not None:
        message.error_code, message.error_reason = error.code, error.reason
        message.error_message, message.error_remedy = error.message, error.remedy
    published = [
        {
            "node": port.node,
            "address": port.address,
            "port": port.port,
            "protocol": port.protocol,
            "targetPort": port.target_port,
        }
        for port in ports
        if ("Service", port.namespace, port.service) == key
    ]
    own = [asdict(finding) for finding in findings if (finding.kind, finding.namespace, finding.name) == key]
    more = {"published": published, "findings": own}
    kind = {} if outcome.kind == "Workload" else {"kind": outcome.kind}
    return {**kind, **formats.plain(message), **{name: items for name, items in more.items() if items}}


def _report(
    app: App, outcomes: Sequence[Outcome], format: str, suffix: str, data: Callable[[Outcome], dict[str, object]]
) -> int:
    """Prints each outcome. Returns the exit status of the first failure, or 0."""
    if format in ("json", "yaml"):
        formats.print_documents(app, format, list(map(data, outcomes)))
    else:
        _lines(app, outcomes, format, suffix)
    codes = [
        app.note_error(
            outcome.error, naming(outcome.kind.lower(), outcome.namespace, outcome.name, outcome.error.message)
        )
        for outcome in outcomes
        if outcome.error
    ]
    return codes[0] if codes else 0


def _lines(app: App, outcomes: Sequence[Outcome], format: str, suffix: str) -> None:
    """Prints a line for each applied resource, or only the changed ones and a summary if there are many."""
    done = [outcome for outcome in outcomes if not outcome.error]
    many = len(outcomes) > LINES_MAX
    for outcome in done:
        if format == "name":
            app.print(_kind_and_name(outcome))
        elif not many or (outcome.changed != "unchanged" and len(done) <= 2 * LINES_MAX):
            app.print(f"{_kind_and_name(outcome)} {_WORDS.get(outcome.changed, outcome.changed)}{suffix}")
    if many and format != "name":
        counts = Counter(_WORDS.get(outcome.changed, outcome.changed) for outcome in done)
        parts = [f"{counts[word]} {word}" for word in _WORDS.values() if counts[word]]
        refused = len(outcomes) - len(done)
        app.print(", ".join(parts + ([f"{refused} refused"] if refused else [])) + suffix)
