"""The steps. Each uses only what a user has, and notes in the model what it asked for."""

from __future__ import annotations

import json
import secrets
from collections.abc import Awaitable, Callable
from typing import Final, NamedTuple
from urllib.parse import parse_qsl, urlsplit

from cloudless.errors import CloudlessError
from cloudless.testing.changes.exposure.fabric import OFFICE, OUTSIDE, Client, on_loopback
from cloudless.testing.changes.exposure.model import (
    APP,
    AUDIENCES,
    DOMAIN,
    GUEST,
    HOSTS,
    PHONE,
    SITES,
    USERS,
    VIEWER,
    Model,
    compose_file,
)
from cloudless.testing.changes.guarantees import Breach
from cloudless.testing.network.projects import project, traefik

CONSENT: Final = "--allow-wider"
Step = Callable[[Model], Awaitable[None]]


class Operation(NamedTuple):
    run: Step
    is_possible: Callable[[Model], object]
    weight: float


OPERATIONS: Final[dict[str, Operation]] = {}


def operation(
    is_possible: Callable[[Model], object] = lambda m: not m.is_down, weight: float = 1
) -> Callable[[Step], Step]:
    def register(run: Step) -> Step:
        OPERATIONS[run.__name__] = Operation(run, is_possible, weight)
        return run

    return register


@operation(weight=3)
async def edit_files(m: Model) -> None:
    m.files[m.chance.choice(list(SITES))] = m.chance.choice(list(AUDIENCES))
    await deploy(m)


@operation(lambda _: True, weight=3)
async def deploy(m: Model) -> None:
    """The laptop's files, with a new image. They may lack what was done in the console or by hand."""
    m.release += 1
    text, user = compose_file(m.files, m.release), m.fabric.user
    entry = "compose_up" if m.is_down else m.chance.choice(("compose_up", "apply", "client"))
    said = m.report(f"{entry} of {m.files}", await getattr(user, entry)(text))
    asked = [name for name in SITES if m.files[name] != m.deployed[name]]
    if not said.is_applied:
        if "that undoes" not in said.text and ", although " not in said.text:
            raise Breach(f"Service: a valid deployment was refused: {said.text}")
        m.counts["refused deployment"] += 1
        if m.chance.random() < 0.5:
            return
        assert (await m.ctl("compose", "-f", str(user.file), "up", "-d", CONSENT)).is_applied
        asked = list(SITES)
    m.allowed |= {SITES[name]: AUDIENCES[m.files[name]] for name in asked}
    m.deployed, m.is_down = dict(m.files), False
    m.record(m.files)


@operation()
async def deploy_one_service(m: Model) -> None:
    m.release += 1
    name, file = m.chance.choice(list(SITES)), m.fabric.user.write(compose_file(m.files, m.release))
    if (await m.ctl("compose", "-f", file, "up", "-d", name)).is_applied:
        m.allowed |= {SITES[name]: AUDIENCES[m.files[name]]} if m.files[name] != m.deployed[name] else {}
        m.deployed[name] = m.files[name]
        for other in (each for each in SITES if m.files[each] != m.deployed[each]):  # the console now has that edit
            m.allowed[SITES[other]] |= AUDIENCES[m.files[other]]
        m.record(m.files)


@operation(weight=2)
async def edit_in_console(m: Model) -> None:
    name, before = m.chance.choice(list(SITES)), m.revisions[-1]
    files = {**before, name: m.chance.choice([each for each in AUDIENCES if each != before[name]])}
    if m.report(f"the console deploys {files}", await m.fabric.user.console(compose_file(files, m.release))).is_applied:
        m.allowed[SITES[name]] = AUDIENCES[files[name]]
        m.record(files)


@operation(weight=3)
async def set_audience(m: Model) -> None:
    host = m.chance.choice([each for each in HOSTS if each == DOMAIN or each in m.fabric.user.hosts()])
    audience = m.chance.choice([each for each in AUDIENCES if each != "nobody"])
    flags = {"anyone": ["--anyone"], "office": ["--network", OFFICE], "devices": ["--devices"]}
    words = flags.get(audience) or ["--user", USERS[audience]]
    said = await m.ctl(
        "domain", "add", APP, host, "--no-wait", "--replace", *words, *["--service", "web"] * (host == DOMAIN)
    )
    assert said.is_applied, said.text
    m.allowed[host] = AUDIENCES[audience]
    m.promised[host] = AUDIENCES[audience] if host == DOMAIN or not m.had_proxy else frozenset()


@operation(lambda m: not m.is_down and m.fabric.user.hosts())
async def delete_route(m: Model) -> None:
    host, name = m.chance.choice(sorted(m.fabric.user.hosts().items()))
    words = ("domain", "remove", APP, host) if host == DOMAIN else ("delete", "ingress", name)
    assert (await m.ctl(*words)).is_applied
    m.allowed[host] = frozenset()


@operation(lambda m: not m.is_down and len(m.revisions) > 1, weight=3)
async def roll_back(m: Model) -> None:
    number = m.chance.randrange(max(len(m.revisions) - 5, 1), len(m.revisions))
    words, flag = ("app", "rollback", APP, str(number), "--no-wait"), ""
    if not (said := await m.ctl(*words)).is_applied:
        assert CONSENT in said.text, said.text
        flag = m.chance.choice(("--keep-closed", CONSENT))
        m.counts[f"rollback {flag}"] += 1
        if not (said := await m.ctl(*words, flag)).is_applied:
            raise Breach(f"Service: the rollback was refused with {flag}: {said.text}")
    m.record(m.revisions[number - 1])
    await m.fabric.serve()
    for name, host in SITES.items():
        m.allowed[host] |= AUDIENCES[m.deployed[name]]  # files may undo a rollback: they still ask for that
        if flag == CONSENT:
            m.allowed[host] |= AUDIENCES[m.revisions[-1][name]]
        elif gained := await m.visitors(host) - m.seen[host]:
            raise Breach(f"Reach: the rollback has let {sorted(gained)} into {host}")


@operation(weight=0.7)
async def down(m: Model) -> None:
    assert (await m.ctl("compose", "-f", str(m.fabric.user.file), "down")).is_applied
    m.is_down = True


@operation(weight=1.5)
async def change_proxy(m: Model) -> None:
    """Traefik's own project, whose entry point admits only the office. The domain is no route of its."""
    (file := m.fabric.user.directory.parent / "edge.yaml").write_text(_EDGE)
    words = ("compose", "-f", str(file), *(("down",) if m.has_proxy else ("up", "-d")))
    said = await m.ctl(*words)
    assert said.is_applied or CONSENT in said.text, said.text
    m.has_proxy ^= said.is_applied
    m.had_proxy |= m.has_proxy


_EDGE: Final = project(
    "edge",
    proxy=traefik(
        "--entrypoints.web.address=:80",
        "--entrypoints.web.http.middlewares=edge@docker",
        labels={"traefik.http.middlewares.edge.ipallowlist.sourcerange": OFFICE},
    ),
)


async def _invite(m: Model, name: str, *flags: str) -> None:
    link = (await m.ctl("user", "invite", name, *flags)).text.split()[0]
    invitation = dict(parse_qsl(urlsplit(link).fragment))["invitation"]
    accepted = await m.fabric.c.call("AcceptInvitation", "", invitation=invitation, password=secrets.token_hex(12))
    m.clients[name] = Client(OUTSIDE, name, accepted.result.bearer_token)


@operation(lambda m: GUEST not in m.clients, weight=6)
async def invite_guest(m: Model) -> None:
    await _invite(m, GUEST)


@operation(lambda m: VIEWER not in m.clients, weight=3)
async def invite_viewer(m: Model) -> None:
    await _invite(m, VIEWER, "--role", "viewer@default")


@operation(lambda m: m.has(GUEST) and PHONE not in m.clients and not m.is_down, weight=4)
async def add_phone(m: Model) -> None:
    m.phone_app = APP if m.chance.random() < 0.8 else "other"
    if m.phone_app != APP:
        assert (await m.ctl("app", "apply", m.phone_app, "-f", m.fabric.user.write(_OTHER))).is_applied
    said = await m.ctl("access", "add", "phone", "--owner", GUEST, "--app", m.phone_app, "-o", "json")
    assert said.is_applied, said.text
    m.clients[PHONE] = Client(on_loopback(json.JSONDecoder().raw_decode(said.text)[0]["device"]["address"]))


_OTHER: Final = (
    "{apiVersion: cloudless.dev/v1, kind: Service, metadata: {name: other}, spec: {workload: x, ports: [{port: 1}]}}"
)


@operation(lambda m: m.has(PHONE), weight=0.3)
async def revoke_phone(m: Model) -> None:
    assert (await m.ctl("access", "revoke", "phone", "--owner", GUEST)).is_applied
    m.removed.add(PHONE)


@operation(lambda m: m.has(GUEST) or m.has(VIEWER), weight=0.7)
async def remove_person(m: Model) -> None:
    name = m.chance.choice([each for each in (GUEST, VIEWER) if m.has(each)])
    assert (await m.ctl("user", m.chance.choice(("remove", "revoke")), name)).is_applied
    m.removed |= {name, PHONE} if name == GUEST else {name}


@operation(lambda m: not m.is_down and m.clients.keys() & {GUEST, VIEWER})
async def let_oneself_in(m: Model) -> None:
    """Neither a guest nor a viewer may, and a removed person may not even look."""
    name = m.chance.choice(sorted(m.clients.keys() & {GUEST, VIEWER}))
    calls: dict[str, dict[str, object]] = {
        "PutDomain": {"name": APP, "host": SITES["admin"], "anyone": True},
        "InvitePerson": {"name": "eve"},
    }
    for method, fields in (calls | ({} if m.has(name) else {"ListExposures": {"all_namespaces": True}})).items():
        try:
            await m.fabric.c.call(method, m.clients[name].session, **fields)
        except CloudlessError as error:
            if error.code not in ("permission_denied", "unauthenticated"):
                raise
        else:
            raise Breach(f"Reach: the {name} may call {method}")
