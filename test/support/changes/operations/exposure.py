"""Operations on domains, audiences, people and their devices."""

from __future__ import annotations

import json
import secrets
import shutil
from dataclasses import replace
from typing import Final
from urllib.parse import parse_qsl, urlsplit

from cloudless.api import rpc
from cloudless.errors import CloudlessError
from cloudless.resources.ingress.model import Ingress
from cloudless.testing.changes import entry_points, guarantees
from cloudless.testing.changes.audiences import (
    AUDIENCES,
    DOMAIN,
    GUEST,
    HOSTS,
    NOBODY,
    PHONE,
    PORT,
    SITE,
    VIEWER,
    flags_of,
)
from cloudless.testing.changes.guarantees import Breach
from cloudless.testing.changes.operations.edits import CONSENT, ask_for, deploy
from cloudless.testing.changes.operations.registry import Condition, has_sites, is_app, is_compose, operation, works
from cloudless.testing.changes.project import Project
from cloudless.testing.changes.sites import OFFICE, OUTSIDE, Visitor, on_loopback
from cloudless.testing.changes.source import APP, compose_file, manifest
from cloudless.testing.changes.stage import DB, WEB, Reach
from cloudless.testing.network import projects

_EDGE: Final = projects.project(
    "edge",
    proxy=projects.traefik(
        "--entrypoints.web.address=:80",
        "--entrypoints.web.http.middlewares=edge@docker",
        labels={"traefik.http.middlewares.edge.ipallowlist.sourcerange": OFFICE},
    ),
)


def _routes(project: Project) -> dict[str, str]:
    """Returns the name of each host's ingress."""
    listed = project.client.resources(Ingress).list()
    return {rule.host: ingress.metadata.name for ingress in listed for rule in ingress.spec.rules}


def _is_restricted(project: Project) -> bool:
    return bool(project.audiences.guards)


def _has_domain(project: Project) -> bool:
    return DOMAIN in _routes(project)


def _fewer_than(times: int, name: str) -> Condition:
    """For an operation that is likely as soon as it is possible, and would otherwise crowd out the rest."""
    return lambda project: project.counts[name] < times


def _other_audience(project: Project) -> str:
    others = [name for name in AUDIENCES if name != project.source.audience]
    return project.chance.choices(others, [3 if name == "anyone" else 1 for name in others])[0]


@operation(has_sites, is_compose, weight=3)
def edit_audience(project: Project) -> None:
    deploy(project, audience=_other_audience(project))


@operation(has_sites, is_compose, is_app, works)
def edit_audience_and_deploy_one_service(project: Project) -> None:
    project.source = replace(project.source, audience=_other_audience(project))
    project.save(project.source)
    ask_for(project, project.source)
    project.compose("up", "-d", project.chance.choice((DB, project.source.web)))


@operation(has_sites, is_compose, is_app, works, lambda project: project.deployed == project.source, weight=2)
def edit_audience_in_console(project: Project) -> None:
    """The files on the laptop lack that edit, and must not undo a restriction."""
    model, edited = project.audiences, replace(project.source, audience=_other_audience(project))
    project.save(edited)
    granted = ask_for(project, edited)
    if entry_points.console(project).ok and not project.asked.disturbed:
        model.allowed[SITE], model.overruled, model.is_overruled_in_console = (
            granted[SITE],
            project.source.audience,
            True,
        )
    project.deployed = None
    project.save(project.source)


@operation(lambda project: bool(project.audiences.overruled), _fewer_than(1, "deploy_outdated_files"), weight=15)
def deploy_outdated_files(project: Project) -> None:
    """The site has got another audience elsewhere, and the user deploys files that still have the old one."""
    deploy(project, entry_points.own(project))


@operation(has_sites, is_app, works, weight=6)
def add_domain(project: Project) -> None:
    _add_domain(project)


def _add_domain(project: Project, audience: str = "") -> None:
    """It may also change the audience of the host in the files."""
    model, routes = project.audiences, _routes(project)
    host = SITE if SITE in routes and project.chance.random() < 0.6 else DOMAIN
    audience = audience or project.chance.choice([name for name in AUDIENCES if name != "nobody"])
    words = ("domain", "add", APP, host, "--no-wait", "--replace", *flags_of(audience))
    result = project.ctl(*words, *["--service", web_service(project)] * (host == DOMAIN))
    if not result.ok:
        if not project.asked.disturbed and CONSENT not in result.said:
            raise Breach(f"Service: a domain cannot be added: {result.said.splitlines()[-2:]}")
        model.allowed[host] |= AUDIENCES[audience] if project.asked.disturbed else NOBODY
        return
    model.allowed[host] = model.by_hand[host] = AUDIENCES[audience]
    if audience != "anyone" and host not in model.guards:
        model.agreed.clear()
    model.guards = model.guards - {host} if audience == "anyone" else model.guards | {host}
    if host == SITE:
        model.overruled, model.is_overruled_in_console = project.source.audience, False
    else:
        model.may_not_answer = False
    if host == DOMAIN or not model.had_proxy:
        project.asked.admitted[host] = AUDIENCES[audience]


def web_service(project: Project) -> str:
    """Returns the name of the web server's Compose service or workload in the deployed files."""
    workload = next(container.workload for container in project.serving if container.role == WEB)
    return workload.removeprefix(f"{APP}-")


@operation(has_sites, is_app, lambda project: bool(_routes(project)))
def delete_route(project: Project) -> None:
    """The host keeps its audience, unless `domain remove` ends it."""
    model, (host, name) = project.audiences, project.chance.choice(sorted(_routes(project).items()))
    result = project.ctl(*(("domain", "remove", APP, host) if host == DOMAIN else ("delete", "ingress", name)))
    if host == DOMAIN:
        model.guards.discard(host)
    if result.ok and host == DOMAIN:
        model.allowed[host] = model.by_hand[host] = NOBODY


@operation(has_sites, works, _is_restricted, _fewer_than(2, "add_second_way"), weight=15)
def add_second_way(project: Project) -> None:
    """Users who have restricted a site do this often enough, to try something."""
    if is_compose(project) and project.source.audience != "anyone" and project.chance.random() < 0.5:
        deploy(project, audience="anyone")
    else:
        deploy(project, reach=Reach.EVERYBODY)


@operation(has_sites, is_app, works, _fewer_than(2, "rename_service_behind_domain"), _has_domain, weight=15)
def rename_service_behind_domain(project: Project) -> None:
    through = entry_points.git if project.chance.random() < 0.5 else entry_points.own(project)
    deploy(project, through, web=WEB if project.source.web != WEB else "front")


@operation(has_sites, is_app, works, _is_restricted, _fewer_than(2, "create_again"), weight=15)
def create_again(project: Project) -> None:
    """The volumes are kept, and so must their restrictions be."""
    project.ctl("app", "delete", APP)
    project.note_app_deleted()
    project.asked.may_stop |= {DB, WEB}
    deploy(project, entry_points.own(project))


@operation(is_compose, is_app, works, lambda project: not project.asked.disturbed, weight=1.5)
def rename_directory(project: Project) -> None:
    """Without `name:`, that makes a new project, which the user points at the old volume. Then they go back."""
    model, home = project.audiences, project.home
    project.asked.may_stop |= {DB, WEB}
    if project.asked.disturbed or not project.compose("down").ok:
        return
    files = json.loads(compose_file(project.source, project.stage))
    del files["name"]
    files["volumes"]["named"] = {"name": f"{APP}-named"}
    files["services"] = {WEB: files["services"][project.source.web] | {"volumes": ["named:/named"]}}
    files["services"][WEB]["environment"] = {}  # it is not the project's web server to the checks of data
    project.home = home.with_name("store")
    shutil.move(home, project.home)
    project.file.write_text(json.dumps(files))
    granted = ask_for(project, project.source)
    project.compose("up", "-d")
    project.stage.pause(10)
    guarantees.check_reach(project, granted[PORT])
    project.ctl("app", "delete", "store")
    shutil.move(project.home, home)
    project.home, model.may_not_answer = home, False
    project.stage.pause(5)
    deploy(project, entry_points.compose_up)


@operation(has_sites, is_compose, is_app, weight=0.7)
def change_proxy(project: Project) -> None:
    """Traefik's own project, whose entry point admits only the office. The domain is no route of its."""
    model, file = project.audiences, project.directory / "edge.yaml"
    file.write_text(_EDGE)
    result = project.ctl("compose", "-f", str(file), *(("down",) if model.has_proxy else ("up", "-d")))
    assert result.ok or project.asked.disturbed or CONSENT in result.said, result.said
    model.has_proxy ^= result.ok
    model.had_proxy |= model.has_proxy


@operation(has_sites, is_app, lambda project: VIEWER not in project.audiences.visitors, weight=4)
def invite(project: Project) -> None:
    sites = project.stage.sites
    assert sites is not None
    for name, flags in ((GUEST, ()), (VIEWER, ("--role", f"viewer@{project.stage.namespace}"))):
        if name not in project.audiences.visitors and (result := project.ctl("user", "invite", name, *flags)).ok:
            invitation = dict(parse_qsl(urlsplit(result.said.split()[0]).fragment))["invitation"]
            request = rpc.AcceptInvitation.request(invitation=invitation, password=secrets.token_hex(12))
            try:
                session = sites.call("AcceptInvitation", request).result.bearer_token
            except CloudlessError:
                if not project.asked.disturbed:
                    raise
                return
            project.audiences.visitors[name] = Visitor(OUTSIDE, name, session)


@operation(is_app, lambda project: project.audiences.has(GUEST) and PHONE not in project.audiences.visitors, weight=15)
def add_phone(project: Project) -> None:
    app = APP if project.chance.random() < 0.7 else "other"
    if app != APP:
        file = project.directory / "other.yaml"
        file.write_text(manifest("Service", app, {"workload": "none", "ports": [{"port": 1}]}))
        project.ctl("app", "apply", app, "-f", str(file))
    if (result := project.ctl("access", "add", "phone", "--owner", GUEST, "--app", app, "-o", "json")).ok:
        address = json.JSONDecoder().raw_decode(result.said)[0]["device"]["address"]
        project.audiences.visitors[PHONE] = Visitor(on_loopback(address))
        project.audiences.is_phone_of_app = app == APP


@operation(is_app, works, lambda project: project.audiences.has(PHONE), _fewer_than(1, "admit_devices"), weight=30)
def admit_devices(project: Project) -> None:
    """A user who has added a phone wants a site for it next."""
    _add_domain(project, "devices")


@operation(lambda project: project.audiences.has(PHONE), weight=0.3)
def revoke_phone(project: Project) -> None:
    if project.ctl("access", "revoke", "phone", "--owner", GUEST).ok:
        project.audiences.removed.add(PHONE)


@operation(lambda project: project.audiences.has(GUEST) or project.audiences.has(VIEWER), weight=0.7)
def remove_person(project: Project) -> None:
    name = project.chance.choice([name for name in (GUEST, VIEWER) if project.audiences.has(name)])
    if project.ctl("user", project.chance.choice(("remove", "revoke")), name).ok:
        project.audiences.removed |= {name, PHONE} if name == GUEST else {name}


@operation(is_app, lambda project: GUEST in project.audiences.visitors, weight=0.7)
def let_oneself_in(project: Project) -> None:
    """Neither a guest nor a viewer may, and a removed person may not even look."""
    model, sites = project.audiences, project.stage.sites
    assert sites is not None
    name = project.chance.choice(sorted(model.visitors.keys() & {GUEST, VIEWER}))
    calls: dict[str, dict[str, object]] = {
        "PutDomain": {"namespace": project.stage.namespace, "name": APP, "host": HOSTS[0], "anyone": True},
        "InvitePerson": {"name": "eve"},
    }
    for method, fields in (calls | ({} if model.has(name) else {"ListExposures": {"all_namespaces": True}})).items():
        try:
            sites.call(method, getattr(rpc, method).request(**fields), session=model.visitors[name].session)
        except CloudlessError as error:
            if error.code not in ("permission_denied", "unauthenticated") and not project.asked.disturbed:
                raise
        else:
            raise Breach(f"Reach: the {name} may call {method}")
