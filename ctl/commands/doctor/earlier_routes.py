"""Finds the routes that an earlier release opened more widely than their project's proxy would have.

Such a route has no `spec.proxy`, so no ProxyConfig applies to it, and an upgrade leaves it as it is. An app keeps its
source, which this release translates again.
"""

from collections.abc import Iterator, Sequence
from typing import TYPE_CHECKING, Any, Final

from cloudless.api import rpc
from cloudless.api.v1 import app_pb2
from cloudless.api.v1.convert import from_proto
from cloudless.console.projects import app_source
from cloudless.core.replacing import replace
from cloudless.core.syntax.labels import APP, COMPOSE_PROJECT, COMPOSE_SERVICE
from cloudless.ctl.app import App
from cloudless.deploy.preview import Listed
from cloudless.errors import CloudlessError
from cloudless.exposure.audience import ANYONE, Audience, of_ingress
from cloudless.exposure.proxies import effective
from cloudless.findings import PROBLEM, WARNING, Diagnosis
from cloudless.manifest import Parsed, parse
from cloudless.resources.ingress.model import IngressSpec
from cloudless.wording import listed

if TYPE_CHECKING:
    from cloudless.api.v1 import ingress_pb2

_CHECK: Final = "exposure"
_NAMED_MAX: Final = 5


def findings(app: App, routes: Sequence[ingress_pb2.Ingress]) -> Iterator[Diagnosis]:
    """Yields a finding for each route that is too open. `routes` are Compose ingresses that lack `spec.proxy`."""
    for namespace in sorted({route.metadata.namespace for route in routes}):
        projects: dict[str, list[Any]] = {}
        for route in (item for item in routes if item.metadata.namespace == namespace):
            projects.setdefault(route.metadata.labels.get(COMPOSE_PROJECT, ""), []).append(route)
        names = {
            project: project_routes[0].metadata.labels.get(APP, "") for project, project_routes in projects.items()
        }
        read = {project: _translated(app, namespace, name) for project, name in names.items()}
        configs: dict[str, Any] = {
            config.metadata.name: config for config in Listed(app.fabric).all("ProxyConfig", namespace)
        }
        for parsed in (result for result in read.values() if isinstance(result, Parsed)):
            configs |= {doc.metadata.name: doc for doc in parsed.documents if doc.kind.name == "ProxyConfig"}
        for project, project_routes in sorted(projects.items()):
            yield from _of_project(namespace, project, project_routes, read[project], list(configs.values()))


def _translated(app: App, namespace: str, name: str) -> Parsed | str:
    """Translates an app's recorded files again. Returns the result, or the reason why that is not possible."""
    if not name:
        return "it is no app, so the fabric does not have its files"
    try:
        content = rpc.GetAppContent(app.client, app_pb2.GetAppContentRequest(namespace=namespace, name=name)).content
        record = rpc.GetApp(app.client, app_pb2.GetAppRequest(namespace=namespace, name=name)).app
        puts = (
            (kind, getattr(item, kind))
            for item in content.resources
            if (kind := item.WhichOneof("resource")) != "stored"
        )
        resources = {(kind, put.metadata.name): put for kind, put in puts}
        revision = app_source.Revision(record, source=content.source, resources=resources)
        local = app_source.opened(revision, {})
        parsed = parse(app_source.sources_of(revision, local), namespace=namespace, workstation=local)
    except CloudlessError as error:
        return error.message
    except OSError, ValueError:
        return "its recorded files cannot be read"
    return f"this release says of its files: {parsed.problems[0].message}" if parsed.problems else parsed


def _of_project(
    namespace: str, project: str, routes: Sequence[ingress_pb2.Ingress], parsed: Parsed | str, configs: Sequence[Any]
) -> Iterator[Diagnosis]:
    """Yields a problem for each of a project's routes that is too open, and one warning for the doubtful ones."""
    step = f"run `cloudlessctl -n {namespace} compose up -d` in your proxy's project, if any, and in {project}"
    doubtful = []
    for route in routes:
        stored = from_proto(route.spec, IngressSpec)
        has, address = of_ingress(stored), _address(stored)
        if isinstance(parsed, str):
            if has.kind == ANYONE:
                doubtful.append(address)
            continue
        services = {service.metadata.labels.get(COMPOSE_SERVICE) for service in parsed.services}
        documents: list[Any] = [doc for doc in parsed.documents if doc.kind.name == "Ingress"]
        same = [doc for doc in documents if _address(doc.spec) == address]
        now = [effective(doc.metadata, doc.spec, configs) for doc in same]
        if not same and route.metadata.labels[COMPOSE_SERVICE] not in services:
            continue  # its profile was not enabled in the last deployment
        if not any(_is_within(has, of_ingress(ingress.spec)) for ingress in now):
            closed = now[0].closed.message if now and now[0].closed else ""
            should = f"it is open only to {of_ingress(now[0].spec)}" if now else "its labels give no route"
            what = f"an earlier release opened {address} to {has}; with this release {closed or should}"
            yield Diagnosis(PROBLEM, _CHECK, f"{namespace}/{route.metadata.name}: {what}", step)
        elif has.kind == ANYONE and not now[0].config and _is_on_shared_network(project, same[0].spec):
            doubtful.append(address)
    if doubtful:
        why = parsed if isinstance(parsed, str) else "a proxy in another project may have restricted that"
        what = f"an earlier release opened {listed(list(dict.fromkeys(doubtful)), _NAMED_MAX)} to anyone; {why}"
        yield Diagnosis(WARNING, _CHECK, f"project {project} in namespace {namespace}: {what}", step)


def _address(spec: IngressSpec) -> str:
    """Returns the host and path of the ingress's first rule."""
    return "".join(f"{rule.host or 'any host'}{rule.path}" for rule in spec.rules[:1])


def _is_within(one: Audience, other: Audience) -> bool:
    """Returns whether `one` admits no more clients than `other`, ignoring the name of a password's secret."""
    return replace(one, password_secret=one.password_secret and other.password_secret).is_within(other)


def _is_on_shared_network(project: str, spec: ingress_pb2.IngressSpec) -> bool:
    """Returns whether the route's proxy is on a network that does not belong to the project."""
    return any(not network.startswith(f"{project}_") for network in spec.proxy.networks)
