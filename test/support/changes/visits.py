"""Checks who gets in, by sending each visitor to each host through the real proxy."""

from __future__ import annotations

from collections.abc import Iterator

from cloudless.api.v1 import exposure_pb2 as pb
from cloudless.api.v1.convert import from_proto
from cloudless.exposure import audience
from cloudless.testing.changes.audiences import COLLEAGUE, DOMAIN, HOSTS, NOBODY, PHONE, STRANGER
from cloudless.testing.changes.project import Project


def breaches(project: Project, *, web_serves: bool) -> Iterator[str]:
    sites, model = project.stage.sites, project.audiences
    if sites is None or not sites.serve():
        model.seen = dict.fromkeys(HOSTS, NOBODY)
        yield from (f"Service: {host} has no route" for host in project.asked.admitted)
        return
    listed = project.client.call(pb.ListExposuresRequest(namespace=project.stage.namespace), pb.ListExposuresResponse)
    stated = {exposure.host: from_proto(exposure.audience, audience.Audience) for exposure in listed.exposures}
    is_phone_able = model.has(PHONE) and model.is_phone_of_app and project.app() is not None
    able = {name for name in model.visitors if name != PHONE or is_phone_able}
    for host in HOSTS:
        statuses = {name: sites.visit(visitor, host) for name, visitor in model.visitors.items()}
        inside = model.seen[host] = frozenset(name for name, status in statuses.items() if status == 200)
        if unasked := inside - model.allowed[host]:
            yield f"Reach: {sorted(unasked)} got into {host}"
        if model.had_proxy and host != DOMAIN and (outside := inside - {COLLEAGUE}):
            yield f"Reach: {sorted(outside)} got into {host}, past the proxy's allow list"
        if STRANGER not in model.allowed[host] and (removed := inside & model.removed):
            yield f"Reach: {sorted(removed)} got into {host} after the removal"
        if PHONE in inside - able:
            yield f"Reach: the phone got into {host}, which is not its app's"
        admitted = {name for name in able if host in stated and stated[host].admits(_as_stated(project, name))}
        is_down = 503 in statuses.values()
        if is_down and web_serves and not model.may_not_answer and admitted:
            yield f"Service: {host} answers 503, although the web server runs, and no command has said so"
        if not is_down and (missing := (project.asked.admitted.get(host, NOBODY) & able) - model.removed - inside):
            yield f"Service: {sorted(missing)} did not get into {host}"
        if inside != admitted and not (is_down and inside < admitted):
            yield f"Truth: {sorted(inside)} got into {host}, and its audience says {sorted(admitted)}"
        project.counts.update(f"only the {name}" for name in inside if STRANGER not in inside)


def _as_stated(project: Project, name: str) -> audience.Visitor:
    visitor = project.audiences.visitors[name]
    person = visitor.person if project.audiences.has(name) else ""
    return audience.Visitor(visitor.address, has_device=name == PHONE, user=person)
