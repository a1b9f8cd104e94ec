"""Implements `compose up`, which applies the project as an app, starts it, and follows its logs."""

import json
import threading
from collections.abc import Collection, Sequence
from dataclasses import replace
from functools import partial
from typing import TYPE_CHECKING, Annotated, Any, Final, Literal

import typer

from cloudless.api import rpc
from cloudless.api.v1 import control_pb2, types_pb2
from cloudless.changes.finding import Reason
from cloudless.core.translated.compose_names import label_value
from cloudless.ctl.app import App
from cloudless.ctl.arguments import usage
from cloudless.ctl.cli import options
from cloudless.ctl.cli.tree import command
from cloudless.ctl.commands.compose import DryRun, RemoveOrphans, Services, logs, started, stopping
from cloudless.ctl.commands.compose.front_end import NO_INGRESS_NODE, Terminal
from cloudless.ctl.commands.compose.news import News
from cloudless.ctl.commands.compose.project import Project, chosen_workloads
from cloudless.ctl.output.file_names import change_lines
from cloudless.ctl.output.table import safe
from cloudless.ctl.resources.app.audiences import ways_in
from cloudless.ctl.resources.app.trial import Trial
from cloudless.ctl.resources.workload import image_volumes
from cloudless.ctl.resources.workload import wait as waiting
from cloudless.ctl.resources.workload.status import is_available
from cloudless.ctl.terminal import terminal
from cloudless.deploy import NOTHING, compose_apps, renamed
from cloudless.deploy.projects import only
from cloudless.deploy.sequence import Options
from cloudless.errors import CloudlessError
from cloudless.wording import listed

if TYPE_CHECKING:
    from cloudless.api.v1 import app_pb2
    from cloudless.manifest import Parsed, Source
    from cloudless.resources.document import Document

_TIMEOUT_S: Final = 1800  # a large image on a slow link
_flag = partial(typer.Option, show_default=False)


@command("up")
def up(
    app: App,
    *,
    names: Services = (),
    detach: Annotated[bool, _flag("-d", "--detach", help="Return once the services have started.")] = False,
    wait: Annotated[bool, _flag("--wait", help="Return once they are healthy, or have completed.")] = False,
    wait_s: Annotated[int, options.number("--wait-timeout", "Seconds to wait.  [default: 1800]", max=10**6)] = 0,
    remove_orphans: RemoveOrphans = False,
    build: Annotated[
        bool, _flag("--build/--no-build", help="Build the services with `build:` (the default), or keep their images.")
    ] = True,
    pull: Annotated[
        Literal["policy", "missing", "always"], _flag("--pull", help="always: use the newest image of each tag.")
    ] = "policy",
    force_recreate: Annotated[bool, _flag("--force-recreate", help="Replace unchanged replicas too.")] = False,
    no_recreate: Annotated[bool, _flag("--no-recreate", help="Leave deployed services unchanged.")] = False,
    no_deps: Annotated[bool, _flag("--no-deps", help="Leave out the services that these depend on.")] = False,
    scale: Annotated[
        tuple[str, ...], _flag("--scale", metavar="SERVICE=N", help="Number of replicas; repeatable.")
    ] = (),
    abort: Annotated[bool, _flag("--abort-on-container-exit", help="Stop all services once one exits.")] = False,
    exit_code_from: Annotated[
        str, _flag("--exit-code-from", metavar="SERVICE", help="Stop all once this one exits, with its status.")
    ] = "",
    timestamps: Annotated[bool, _flag("--timestamps", help="Prefix each log line with its time.")] = False,
    no_prefix: logs.NoPrefix = False,
    no_color: logs.NoColor = False,
    quiet_pull: Annotated[bool, _flag("--quiet-pull", hidden=True)] = False,
    take_over: Annotated[
        bool, _flag("--take-over", help="Replace resources of the same name that belong to another project or none.")
    ] = False,
    erase_data: options.EraseData = False,
    allow_wider: options.AllowWider = False,
    keep_failed: options.KeepFailed = False,
    registry_auth: options.RegistryAuth = None,
    import_data: options.ImportData = None,
    read_with: options.ReadWith = None,
    dry_run: DryRun = False,
) -> int:
    """Create or update the project's app, and start its services.

    All resources change together, or none does. Stopped and exited services start again. Services that are not named,
    or whose profile is not enabled, stay as they are. A project that `apply` deployed becomes an app without a restart.
    If the new revision fails, the previous one returns, with its data if no client can have written since.

    If the project has data on this machine, in a directory or a Docker volume, it offers to import that once.
    Each note is printed when its fact is new; `cloudlessctl -v` repeats them all, and names each resource.

    Without -d or --wait, it prints the logs until all services have exited, and Ctrl-C stops the services.

    \b
    cloudlessctl compose up -d
    cloudlessctl compose up -d --remove-orphans --wait
    cloudlessctl compose --profile debug up web
    """
    if force_recreate and no_recreate:
        raise usage("--force-recreate and --no-recreate are mutually exclusive")
    if (abort or exit_code_from) and (detach or wait):
        raise usage("--abort-on-container-exit and --exit-code-from cannot be used with -d or --wait")
    app.flush_lines()
    project = Project.of(app, import_data=bool(import_data))
    project.require([exit_code_from] if exit_code_from else [])
    project.use_file_names()
    news = News(app, project, repeats=app.settings.verbose or dry_run)
    read = project.render(names, more=_scaled(project, scale), consequence=NOTHING, is_shown=news.is_new_warning)
    chosen = chosen_workloads(read, names, with_dependencies=not no_deps)
    configs = [doc for doc in read.documents if doc.kind.name == "ProxyConfig"]
    if not chosen and not _named_among(configs, names):
        raise usage("no service is selected", "enable a profile with --profile, or name a service")
    before = {workload.metadata.name: workload for workload in project.listed("Workload")}
    if not before:
        renamed.refuse(app.fabric, read)
    if names or no_recreate:
        # A proxy that is not named stays as it is, unless the project's routes have never had it.
        is_known = any(ingress.spec.proxy.config for ingress in project.listed("Ingress")) or project.listed(
            "ProxyConfig"
        )
        configs = _named_among(configs, names) if is_known and names else configs
        read = restricted(
            read, chosen - before.keys() if no_recreate else chosen, deployed=before.keys(), configs=configs
        )
    timeout_ms = 1000 * (wait_s or _TIMEOUT_S)
    front_end = Terminal(
        app,
        timeout_ms,
        builds=build and not dry_run,
        offers_import=True,
        import_data=import_data,
        registry_auth=registry_auth,
        read_with=read_with or "",
    )
    wanted = Options(
        settings=project.settings,
        cause="compose up",
        whole_project=True,
        dry_run=dry_run,
        take_over=take_over,
        erase_data=erase_data,
        allow_wider=allow_wider,
        keep_failed=keep_failed or abort or bool(exit_code_from),  # an exit is then the result that was asked for
        start=() if force_recreate else sorted(chosen),
        remove_orphans=remove_orphans or _is_set(app, "COMPOSE_REMOVE_ORPHANS"),
        pull="always" if pull == "always" else "",
    )
    deployment = front_end.deployment(front_end.prepare(read, wanted), wanted)
    deployment.refuse()
    deployment.apps[0].request.metadata.annotations.update(news.annotations())
    news.look_before({(app.namespace, name) for name in chosen})
    if not wanted.remove_orphans and not _is_set(app, "COMPOSE_IGNORE_ORPHANS"):
        for orphan in filter(news.is_new_orphan, deployment.orphans):
            app.note(compose_apps.orphan_warning(orphan, "add --remove-orphans"))
    earlier = {replica.id for replica in project.all_replicas()}
    if (detach or wait) and not dry_run:  # it prints the audience of each new way in
        app.expects = lambda finding: finding.reason == Reason.REACH_OPENED
    try:
        (answer,) = deployment.run().checked().apps
    except CloudlessError as error:
        if error.reason == "NodePortInUse" and "nodePort" in error.remedy:  # a Compose file has no such field
            error.remedy = "choose another published port"
        raise
    _print_changes(app, answer, dry_run=dry_run, restarts=force_recreate and not dry_run, files=front_end.changes_files)
    for proxy in (change for change in answer.changes if (change.kind, change.changed) == ("ProxyConfig", "orphaned")):
        what = "the proxy is not in the project's files, and still applies; to remove it: add --remove-orphans"
        app.note(f"warning: proxyconfig/{proxy.name} is an orphan: {what}")
    if dry_run:
        return 0
    _note_routes_that_are_down(app, project)
    services = [service for service in project.deployed() if service.key[1] in chosen]
    if force_recreate:  # a new generation starts by itself, and a one-shot must not run twice
        same = {name: workload.generation for name, workload in before.items()}
        due = {
            item.key[1]
            for item in services
            if item.workload.stopped_by or same.get(item.key[1]) == item.workload.generation
        }
        restart = control_pb2.StartWorkloadsRequest(
            namespace=app.namespace, names=due, restart=True, erase_data=erase_data
        )
        if due:
            rpc.StartWorkloads(app.client, restart)
            app.print_lines(f"workload/{name} restarted" for name in sorted(due))
    keys = {service.key for service in services}
    new = {
        (change.kind, change.name) for change in answer.changes if change.changed != "unchanged" or app.settings.verbose
    }
    trial = Trial(app, answer.app, timeout_ms=timeout_ms)
    if chosen and not (detach or wait):
        news.note_protection(keys)
        _report_addresses(app, project, chosen, new=new, wait_ms=0)
        following = logs.ServiceLogs(app, project, services, prefix=not no_prefix, timestamps=timestamps)
        with trial.followed():
            return _attach(app, following, earlier, trial, abort=abort, exit_code_from=exit_code_from)
    news.print_audiences()  # before a wait that may fail, because the next `up` would not repeat them
    known = [workload for name, workload in before.items() if ("Workload", name) not in new and not force_recreate]
    were_available = {workload.metadata.name for workload in known if is_available(workload)}
    available: list[types_pb2.Workload] = []
    with trial.followed():
        started.wait(app, project, chosen, timeout_ms=timeout_ms, known=known)
        if wait:
            check = partial(started.check_health, app)
            waiting.available(app, keys, timeout_ms=timeout_ms, done=available.append, check=check)
    if answer.changed != "unchanged":
        trial.watch_start()
    for workload in (workload for workload in available if workload.metadata.name not in were_available):
        waiting.print_available(app, workload)
    if wait:
        for name in (
            change.name for change in answer.changes if (change.kind, change.changed) == ("Workload", "deleted")
        ):
            waiting.gone(app, (app.namespace, name), timeout_ms=timeout_ms)
    image_volumes.warn_of_ephemeral(app, {key for key in keys if ("Workload", key[1]) in new})
    news.note_protection(keys)  # also of the volumes that their images have asked for meanwhile
    _report_addresses(app, project, chosen, new=new, wait_ms=timeout_ms if wait else 0)
    if wait:
        from cloudless.ctl.resources.ingress.wait import require_backends

        require_backends(app, answer.app.metadata.name, timeout_ms=timeout_ms)
    elif answer.changed == "unchanged" and answer.app.status.phase == "Degraded":
        app.note(f"warning: the app is degraded: {answer.app.status.message}")
    return 0


def _note_routes_that_are_down(app: App, project: Project) -> None:
    """Prints a note for each of the project's routes whose service is down, with how to start it."""
    down = {way.address: way.taken_down for way in ways_in(app, *project.key) if way.taken_down}
    for address, service in down.items():
        remedy = f"to start it: {project.command_to_start(service)}"
        app.note(f"note: {safe(address)} gets no answer, because its service is down; {remedy}")


def _named_among(configs: Sequence[Document], names: Sequence[str]) -> list[Any]:
    """Returns the proxy configs of the named services, or all if none is named."""
    return [config for config in configs if not names or compose_apps.service_of(config) in map(label_value, names)]


def _is_set(app: App, variable: str) -> bool:
    """Returns whether the environment variable is `1` or `true`, in any case."""
    return app.environment.get(variable, "").lower() in ("1", "true")


def _scaled(project: Project, texts: Sequence[str]) -> list[Source]:
    """Turns `--scale` flags into an override file, so that the numbers are checked like those of the project."""
    from cloudless.manifest import Source

    services = {}
    for text in texts:
        name, _, count = text.partition("=")
        if not (count.isascii() and count.isdecimal() and len(count) < 10):
            raise usage(f"--scale: {text!r} is not of the form SERVICE=N", "write it as in --scale web=3")
        project.require([name])
        services[name] = {"scale": int(count), "deploy": {"replicas": int(count)}}
    return [Source("scale.override.json", json.dumps({"services": services}))] if services else []


def restricted(
    read: Parsed, workloads: Collection[str], *, deployed: Collection[str], configs: Sequence[Document] = ()
) -> Parsed:
    """Returns only the resources that these workloads and proxy configs need.

    It drops dependencies on workloads that are neither chosen nor deployed: with --no-deps, they would never start.
    """
    documents = {(doc.kind.name, doc.metadata.name): doc for doc in read.documents}
    needed = compose_apps.needed_by(documents, workloads) | compose_apps.with_secrets(documents, configs)
    read = only(read, [doc for name, doc in documents.items() if name in needed or name[0] == "App"])

    def startable(spec: Any) -> Any:
        """Returns the spec without its dependencies on workloads that will not exist."""
        return replace(
            spec, depends_on=tuple(need for need in spec.depends_on if need.workload in {*workloads, *deployed})
        )

    return replace(read, manifests=tuple(replace(item, spec=startable(item.spec)) for item in read.manifests))


def _print_changes(app: App, answer: app_pb2.ApplyAppResponse, *, dry_run: bool, restarts: bool, files: bool) -> None:
    """Prints a line for each changed resource, or one summary for the app if there is none to show."""
    changes = [(change.kind, change.name, change.changed) for change in answer.changes]
    lines = list(change_lines(changes, verbose=app.settings.verbose))
    if not (lines or restarts):
        is_same = all(outcome in ("unchanged", "orphaned") for _, _, outcome in changes)
        orphans = [f"workload/{name}" for kind, name, outcome in changes if (kind, outcome) == ("Workload", "orphaned")]
        state = "gets your changed files" if files else "is unchanged" if is_same else "configured"
        line = f"app {answer.app.metadata.name} {state}"
        lines = [f"{line}; not in its files: {listed(orphans)}" if orphans else line]
    app.print_lines(f"{line} (dry run)" if dry_run else line for line in lines)


def _report_addresses(
    app: App, project: Project, workloads: Collection[str], *, new: Collection[tuple[str, str]], wait_ms: int
) -> None:
    """Reports the ports and routes that do not work, and those of the kinds and names in `new`."""
    from cloudless.ctl.resources.ingress import wait as serving
    from cloudless.ctl.resources.service import published

    services = published.reported(app, [item for item in project.listed("Service") if item.spec.workload in workloads])
    ports = published.published_ports(app, services)
    app.print_lines(published.summary([port for port in ports if port.problem or ("Service", port.service) in new]))
    published.require_open(app, services)
    ingresses = project.listed("Ingress")
    if ingresses and wait_ms:
        keys = [(ingress.metadata.namespace, ingress.metadata.name) for ingress in ingresses]
        for ingress in serving.settled(app, keys, timeout_ms=wait_ms):
            is_new = ("Ingress", ingress.metadata.name) in new
            if is_new or not (ingress.status.ready and serving.answers(ingress)):
                serving.report(app, ingress, table=True)
    elif any(not item.status.nodes and ("Ingress", item.metadata.name) in new for item in ingresses):
        app.note(NO_INGRESS_NODE)


def _attach(
    app: App, following: logs.ServiceLogs, earlier: set[str], trial: Trial, *, abort: bool, exit_code_from: str
) -> int:
    """Follows the services' logs, stops the services on Ctrl-C or abort, and returns the exit status.

    As in Compose, only new lines of the replicas that ran `earlier` are shown.
    """
    interrupted, is_starting = threading.Event(), True
    watch = started.Watch(app, {service.key[1] for service in following.services})

    def interrupt(_number: int) -> bool:
        interrupted.set()
        return True

    def is_over(workloads: Sequence[types_pb2.Workload], replicas: Sequence[types_pb2.Replica]) -> bool:
        """Returns whether the user interrupted, or a service whose exit ends the command has exited."""
        nonlocal is_starting
        is_starting = is_starting and bool(watch.pending(workloads, replicas))
        if any(workload.rollout.phase == types_pb2.ROLLOUT_PHASE_ROLLED_BACK for workload in workloads):
            trial.check()
        ended = following.exit_codes
        return interrupted.is_set() or (bool(ended) if abort else exit_code_from in ended)

    reword, app.reword = app.reword, str  # the services' logs stay as they are
    with terminal.on_signals(interrupt):
        code = following.follow(tail=lambda replica: 0 if replica.id in earlier else -1, is_over=is_over)
        app.reword = reword
        if interrupted.is_set() or abort or exit_code_from:
            app.note("stopping the services; press Ctrl-C again to stop waiting")
            stopping.stop_services(app, following.services)
    if interrupted.is_set():
        return 130
    ended = following.exit_codes
    return ended.get(exit_code_from, 1) if exit_code_from else next(iter(ended.values()), code) if abort else code
