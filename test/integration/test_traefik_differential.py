"""The same labels and requests go through Traefik and through the ingress. What differs is in docs/proxy-labels.md."""

from __future__ import annotations

import http.client
import json
import re
from functools import partial
from pathlib import Path

import pytest

from cloudless.testing.addresses import free_port
from cloudless.testing.network.projects import SOCKET, project, translated
from cloudless.testing.network.projects import traefik as traefik_service
from cloudless.testing.network.traefik import Container, running_traefik
from cloudless.testing.network.traefik_cases import CASES
from cloudless.testing.network.traefik_layouts import FILE, Layout, layout
from cloudless.testing.network.translated_sites import AUTHORIZATION, backends, exchange, serving, serving_documents
from cloudless.testing.waiting import eventually

pytestmark = pytest.mark.timeout(300)

PAGE = Path(__file__).parents[2] / "docs/proxy-labels.md"
GATE_SEED = 4
OF_THE_CONNECTION = ("date", "content-length", "transfer-encoding", "connection")
# By the row of the page that describes it: a pattern for `STATUS REQUEST; FIELD: TRAEFIK'S -> OURS`.
DIFFERENCES = {
    "Redirect to HTTPS": r"//to-https\.test.*; (status: 302 -> 308|location: https://(.*)/(.*) -> https://\2:\d+/\3)$",
    "HTTP for a router with TLS": r"^404 http://only-https\.test/; (status: 404 -> 308|location: None)",
    "`noop@internal`": r"; status: 418 -> 403",
    "The proxy's own errors": r"^4.*; (cache-control|content-type|x-content-type-options|x-retry-in): ",
    "Paths with `//` or `..`": r"; target: /a/c -> /a//b/\.\./c",
    "Forwarding headers": r"; saw (x-forwarded-server: .* -> None|forwarded: None -> for=)",
    "`X-Forwarded-Port`": r"; saw x-forwarded-port: (80|443) -> \d+",
    "No `Accept-Encoding`": r"; saw accept-encoding: gzip -> None",
    "Sticky cookies": r"; set-cookie: lb=\w+; Path=(.*) -> lb=\w+; path=\1$",
}


def labels_by_service() -> dict[str, dict[str, str]]:
    found: dict[str, dict[str, str]] = {}
    for name, case in CASES.items():
        for label in case.labels:
            backend, _, setting = label.replace("%%", name).partition(": ")
            key, _, value = setting.partition("=")
            found.setdefault(f"{backend}-{name}", {})[f"traefik.{key}"] = value
    return found | {"checker": {"traefik.enable": "false"}}


def replaced(labels: dict[str, str], old: str, new: str) -> dict[str, str]:
    return {key: value.replace(old, new) for key, value in labels.items()}


async def until_served(ports: dict[str, int]) -> None:
    """Traefik updates the routers of its entry points one by one."""
    for url in ("http://twins.test/", "https://twins.test/", "https://passed.test/"):
        await eventually(partial(exchange, ports, url), lambda answer: "backend" in answer, what=url, retry=(OSError,))


async def differences(traefik: dict[str, int], ingress: dict[str, int]) -> list[str]:
    found = []
    for name, case in CASES.items():
        for line in case.requests:
            status, request = re.sub(" /", " http://%%.test/", line, count=1).replace("%%", name).split(" ", 1)
            theirs, ours = await exchange(traefik, request), await exchange(ingress, request)
            assert theirs["status"] == status, request
            for each in (theirs, ours):
                if each.get("retry-after", "").isdigit():
                    each["retry-after"] = "seconds"  # their number depends on the time between requests
            keys = sorted(key for key in {*theirs, *ours} - {*OF_THE_CONNECTION} if theirs.get(key) != ours.get(key))
            found += [f"{status} {request[:80]}; {key}: {theirs.get(key)} -> {ours.get(key)}" for key in keys]
    return found


async def test_the_ingress_answers_as_traefik_does(tmp_path: Path) -> None:
    labels = labels_by_service()
    services = {
        name: {"image": "a:1", "expose": [80], "labels": replaced(each, "$", "$$")} for name, each in labels.items()
    }
    async with backends(tmp_path) as listening:
        ports = {name: listening[name.partition("-")[0]] for name in labels}
        checker = f"127.0.0.1:{ports['checker']}"
        containers = {
            name: Container(replaced(each, "checker:80", checker), ports[name]) for name, each in labels.items()
        }
        async with (
            running_traefik(tmp_path, containers) as traefik,
            serving(tmp_path, ports, {"name": "p", "services": services}) as ingress,
        ):
            await until_served(traefik)
            found = await differences(traefik, ingress)
    unknown = [line for line in found if not any(re.search(pattern, line) for pattern in DIFFERENCES.values())]
    assert not unknown, "\n".join(unknown)
    for row, pattern in DIFFERENCES.items():
        assert any(re.search(pattern, line) for line in found), f"no longer a difference: {row}"


def read_projects(directory: Path, made: Layout, flags: list[str], ports: list[str]) -> list[object]:
    """The documents of the projects that are not refused."""
    (directory / "dynamic.yml").write_text(json.dumps(FILE))
    own = [*flags, "--providers.file.filename=/c/dynamic.yml"]
    proxy = traefik_service(*own, labels=replaced(made.proxy_labels, "$", "$$"), ports=ports, volumes=[SOCKET, ".:/c"])
    edge = translated(project("edge", proxy=proxy), directory)
    assert not edge.problems
    others = (
        translated(project(name, **{k: {"image": "a:1", "expose": [80], "labels": v} for k, v in services.items()}))
        for name, services in made.projects.items()
    )
    return [*edge.documents, *(document for each in others if not each.problems for document in each.documents)]


async def reaches(port: int, request: str) -> bool:
    try:
        return "backend" in await exchange({"http": port, "https": port}, request)
    except (OSError, http.client.HTTPException):  # no certificate, or the other protocol
        return False


@pytest.mark.parametrize("seed", [GATE_SEED, *(pytest.param(each, marks=pytest.mark.soak) for each in range(5, 15))])
async def test_no_request_is_served_that_traefik_refuses(tmp_path: Path, seed: int) -> None:
    """Traefik reads the labels of all projects itself. Its entry points lan and websecure-wg are not public."""
    made = layout(seed, projects=20 if seed == GATE_SEED else 50)
    labels = {name: each for services in made.projects.values() for name, each in services.items()}
    addresses = {"web": ":80", "websecure": ":443", "lan": "10.8.0.1:80", "websecure-wg": ":8443"}
    stated = [f"--entrypoints.{name}.address={address}" for name, address in addresses.items()]
    documents = read_projects(tmp_path, made, stated + made.flags, ["80:80", "443:443", "10.8.0.1:8443:8443"])
    own = {name: free_port() for name in ("lan", "websecure-wg", "traefik")}
    flags = [f"--entrypoints.{name}.address=127.0.0.1:{port}" for name, port in own.items()]
    flags += ["--api.insecure", f"--providers.file.filename={tmp_path}/dynamic.yml", *made.flags]
    async with backends(tmp_path) as listening:
        containers = {name: Container(each, listening["web"]) for name, each in labels.items()}
        containers |= {"proxy": Container(made.proxy_labels, 1), "last": Container({"traefik.enable": "true"}, 1)}
        async with (
            running_traefik(tmp_path, containers, *flags, "--providers.providersThrottleDuration=10ms") as theirs,
            serving_documents(tmp_path, dict.fromkeys(labels, listening["web"]), documents) as ours,
        ):
            for name in ("services/last@docker", "middlewares/far@file"):
                ask = partial(exchange, {"http": own["traefik"]}, f"http://traefik/api/http/{name}")
                await eventually(ask, lambda answer: "provider" in answer, what=name, retry=(OSError,))
            requests = [
                (name, scheme, f"://{name}.test/{more}")
                for name in labels
                for scheme in ours
                for more in ("", f" | {AUTHORIZATION}")
            ]
            served = [each for each in requests if await reaches(ours[each[1]], each[1] + each[2])]
            wider = []
            for name, scheme, rest in served:
                # HTTPS here also stands for a router with TLS on web, and for one without it on websecure.
                ways = [(scheme, scheme), *[("https", "http"), ("http", "https")] * (scheme == "https")]
                if not any([await reaches(theirs[port], spoken + rest) for port, spoken in ways]):
                    wider.append(f"{scheme}{rest}: {labels[name]}")
            assert not wider, "\n".join([str(made.flags), *wider])
            # The comparison means something only if the ingress serves much of what Traefik does.
            expected = {name for name, scheme, rest in requests if await reaches(theirs[scheme], scheme + rest)}
    # A router on both entry points gets the middlewares of both here, so one that refuses closes more than in Traefik.
    if not any(".middlewares=" in each for each in made.flags) or seed == GATE_SEED:
        assert 2 * len(expected & {name for name, _, _ in served}) >= len(expected)
    assert seed != GATE_SEED or 5 < len(expected) < len(labels) - 5


def test_each_difference_is_documented() -> None:
    assert [row for row in DIFFERENCES if f"\n| {row} |" not in PAGE.read_text()] == []
