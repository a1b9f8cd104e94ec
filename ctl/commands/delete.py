"""`delete`: workloads, services, policies, secrets, tokens, users and nodes, by name or by manifest."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from typing import TYPE_CHECKING, Annotated, Any, Final

import typer

from cloudless.api.v1 import control_pb2
from cloudless.ctl import resources
from cloudless.ctl.app import App
from cloudless.ctl.arguments import duration_ms, usage
from cloudless.ctl.cli import options
from cloudless.ctl.cli.tree import command
from cloudless.ctl.client.client import gather
from cloudless.ctl.resources import manifests
from cloudless.ctl.resources import wait as waiting
from cloudless.ctl.resources.namespace import manifests as namespaces
from cloudless.ctl.resources.policy import calls as policies
from cloudless.ctl.resources.secret import calls as secrets
from cloudless.ctl.resources.selection import selected
from cloudless.ctl.resources.service import calls as services
from cloudless.ctl.resources.targets import targets
from cloudless.ctl.resources.workload import compose_projects
from cloudless.errors import CloudlessError, NotFound

if TYPE_CHECKING:
    from cloudless.manifest import NamespaceManifest

LINES_MAX: Final = 50
_NOTHING: Final = "; nothing was deleted"


@command("delete")
def delete(
    app: App,
    *,
    what: Annotated[
        tuple[str, ...],
        typer.Argument(metavar="[TYPE NAME... | TYPE/NAME...]", autocompletion=options.complete_targets),
    ] = (),
    files: Annotated[
        tuple[str, ...],
        typer.Option(
            "-f",
            "--filename",
            metavar="FILE|DIR|-",
            click_type=options.PathType(allow_dash=True),
            help="Delete what is in manifests.",
        ),
    ] = (),
    recursive: options.Recursive = False,
    selector: options.Selector = "",
    every: Annotated[bool, typer.Option("--all", help="All of a type: those of the namespace, or all nodes.")] = False,
    yes: Annotated[
        bool, typer.Option("--yes", help="With -l or --all: nodes and policies of the whole fabric, too.")
    ] = False,
    force: Annotated[bool, typer.Option("--force", help="Remove a node although replicas are assigned to it.")] = False,
    ignore_not_found: options.IgnoreNotFound = False,
    wait: Annotated[bool, typer.Option("--wait", help="Block until workloads and their replicas are gone.")] = False,
    timeout: options.Timeout = "2m",
) -> int:
    """Delete workloads, services, policies, secrets, tokens, users or nodes.

    -l and --all go with a type, or several as in jobs,services; not with tokens and users.

    A manifest of a node or a namespace removes neither: the node stays a member, and what is still in the namespace is
    named, and stays.

    \b
    cloudlessctl delete workload web --wait
    cloudlessctl delete -f web.yaml
    cloudlessctl delete workloads,services,secrets -l app=shop
    cloudlessctl delete node/old-laptop --force
    """
    return run(
        app,
        what,
        files=files,
        recursive=recursive,
        selector=selector,
        every=every,
        yes=yes,
        force=force,
        ignore_not_found=ignore_not_found,
        wait=wait,
        timeout=timeout,
    )


def run(
    app: App,
    what: tuple[str, ...],
    *,
    files: tuple[str, ...] = (),
    recursive: bool = False,
    selector: str = "",
    every: bool = False,
    yes: bool = False,
    force: bool = False,
    ignore_not_found: bool = False,
    wait: bool = False,
    timeout: str = "2m",
) -> int:
    """What `delete` does, for the noun-first commands too."""
    timeout_ms = duration_ms(timeout, "--timeout")
    many = bool(selector or every)
    if files and (what or many):
        raise usage(f"either {'-l or --all' if many else 'names'} or -f, not both")
    spaces: tuple[NamespaceManifest, ...] = ()
    still_open: list[str] = []
    if files:
        found = manifests.read_all(app, files, recursive=recursive, consequence=_NOTHING)
        compose_projects.check_projects(app, found.manifests, consequence=_NOTHING)
        still_open = compose_projects.left_open(app, found)
        spaces = found.namespaces
        keys = [manifest.key for manifest in found.manifests]
        jobs = [(f"workload/{name}", _workload(app, namespace, name)) for namespace, name in keys]
        jobs += [(f"policy/{each.key[1]}", policies.delete(app, *each.key)) for each in found.policies]
        jobs += [(f"secret/{each.key[1]}", secrets.delete(app, *each.key)) for each in found.secrets]
        jobs += [(f"service/{each.key[1]}", services.delete(app, *each.key)) for each in found.services]
        for each in found.nodes:  # nobody takes a device out of the fabric by tidying up after a test
            app.note(f"node/{each.metadata.name} stays; to remove it: cloudlessctl node remove {each.metadata.name}")
    else:
        things = selected(app, what, selector, confirmed=yes) if many else _named(app, what)
        keys = [(namespace, name) for resource, namespace, name in things if resource is resources.WORKLOAD]
        jobs = [
            (f"{resource.singular}/{name}", _job(app, resource, name, namespace, force))
            for resource, namespace, name in things
        ]
    places = {f"workload/{name}": namespace for namespace, name in keys}
    # What was selected and is gone by now was deleted by somebody who was faster.
    code = _run(app, jobs, ignore_not_found=ignore_not_found or many, namespaces=places)
    for line in still_open:
        app.note(line)
    left = namespaces.ended(app, spaces)
    if wait:
        for key in keys:
            waiting.gone(app, key, timeout_ms=timeout_ms)
    return code or left


Job = tuple[str, Callable[[], Any]]


def _named(app: App, what: tuple[str, ...]) -> list[tuple[resources.Resource, str, str]]:
    """(kind, namespace, name) of each."""
    found = []
    for kind, name in targets(what):
        resource = resources.find(kind)
        found.append((resource, app.explicit_namespace if resource is resources.POLICY else app.namespace, name))
    return found


def _job(app: App, resource: resources.Resource, name: str, namespace: str, force: bool) -> Callable[[], Any]:
    if resource is resources.WORKLOAD:
        return _workload(app, namespace, name)
    if resource is resources.NODE:
        request = control_pb2.RemoveNodeRequest(id=name, force=force)
        return lambda: app.client.call("Node", "RemoveNode", request, write=True)
    if resource is resources.TOKEN:
        return lambda: app.client.call("Token", "RevokeToken", control_pb2.RevokeTokenRequest(id=name), write=True)
    if resource is resources.USER:
        return lambda: app.client.call("User", "RevokeUser", control_pb2.RevokeUserRequest(name=name), write=True)
    if resource is resources.POLICY:
        return policies.delete(app, namespace, name)
    if resource is resources.SECRET:
        return secrets.delete(app, namespace, name)
    if resource is resources.SERVICE:
        return services.delete(app, namespace, name)
    remedy = "scale or delete its workload" if resource is resources.REPLICA else ""
    raise usage(f"{resource.plural} cannot be deleted", remedy)


def _workload(app: App, namespace: str, name: str) -> Callable[[], Any]:
    request = control_pb2.DeleteWorkloadRequest(namespace=namespace, name=name)
    return lambda: app.client.call("Workload", "DeleteWorkload", request, write=True)


def _cause(name: str, error: CloudlessError, namespace: str) -> str:
    """What is not there is said as `get` says it; anything else names the thing first."""
    if not isinstance(error, NotFound):
        return f"{name}: {error.message}"
    kind, _, bare = name.partition("/")
    return f"{kind} {bare!r} was not found" + (f" in namespace {namespace}" if namespace else "")


def _run(app: App, jobs: list[Job], *, ignore_not_found: bool, namespaces: Mapping[str, str]) -> int:
    """Runs them side by side and says what became of each; the exit code of the first failure, or 0."""
    code = deleted = 0
    words = {"token": "revoked", "user": "revoked", "node": "removed"}
    for (name, _), outcome in zip(jobs, gather([job for _, job in jobs]), strict=True):
        if isinstance(outcome, CloudlessError):
            if isinstance(outcome, NotFound) and ignore_not_found:
                continue
            app.note(f"error: {_cause(name, outcome, namespaces.get(name, ''))}")
            if outcome.remedy:
                app.note(f"hint: {outcome.remedy}")
            code = code or outcome.exit_code
            continue
        deleted += 1
        if len(jobs) <= LINES_MAX:
            app.print(f"{name} {words.get(name.partition('/')[0], 'deleted')}")
    if len(jobs) > LINES_MAX:
        app.print(f"{deleted} deleted")
    return code
