"""A proxy in a project of its own, through each client, against a coordinator without nodes."""

import json

import pytest

from cloudless.core.model import Role
from cloudless.manifest.foreign.compose.proxy_labels import proxy_config
from cloudless.resources.proxyconfig.model import ProxyConfig
from cloudless.testing.ctl import in_thread
from cloudless.testing.deploying_user import user as user
from cloudless.testing.network.projects import project, routed, traefik
from cloudless.testing.network.translated_sites import HASH

WEB, STRICT = "--entrypoints.web.address=:80", "--providers.docker.exposedbydefault=false"
GUARDED, OFFICE = "--entrypoints.web.http.middlewares=office@docker", "192.0.2.0/24"
LABELS = {
    "traefik.enable": "true",
    "traefik.http.middlewares.office.ipallowlist.sourcerange": OFFICE,
    "traefik.http.middlewares.sec.basicauth.users": f"al:{HASH}",
}
PROXY = traefik(WEB, STRICT, GUARDED, labels=LABELS)
EDGE, OPEN_EDGE = project("edge", proxy=PROXY), project("edge", proxy=traefik(WEB, STRICT, labels=LABELS))
SHOP = project("shop", web=routed("web", "traefik.enable=true", "note=hush"), admin=routed("admin"))
PROTECTED = {"web.test": OFFICE, "admin.test": "nobody"}
CLOSED = dict.fromkeys(PROTECTED, "nobody")


def soak(*entries):
    return (pytest.param(each, marks=pytest.mark.soak) for each in entries)


async def run(user, *words):
    return await in_thread(user.c.admin_context, *words)


async def compose(user, text, *words):
    (file := user.directory.parent / "other.yaml").write_text(text)
    return await run(user, "compose", "-f", str(file), *words)


async def up(user, text, *words):
    done = await compose(user, text, "up", "-d", *words)
    assert done.code == 0, done.err
    return done


async def audiences(user, namespace="default"):
    """By the status, which must agree with the list of exposures."""
    words = ("-n", namespace)
    items = json.loads((await run(user, "get", "ingress", "-o", "json", *words)).out)["items"]
    found = {each["spec"]["rules"][0]["host"]: each["status"]["openTo"] for each in items}
    listed = json.loads((await run(user, "exposure", "-o", "json", *words)).out)["items"]
    assert {each["address"]: each["openTo"] for each in listed}.items() <= found.items()
    assert {each["address"] for each in listed} >= {host for host, to in found.items() if to == "anyone"}
    return found


@pytest.mark.parametrize("entry", ["compose_up", *soak("apply", "client", "console", "git")])
async def test_the_proxy_applies_to_an_app_that_was_deployed_before_it(user, entry):
    assert (await getattr(user, entry)(SHOP)).is_applied
    assert await audiences(user) == dict.fromkeys(PROTECTED, "anyone")
    assert "admin.test: it is not served" in (await up(user, EDGE)).err
    assert await audiences(user) == PROTECTED


@pytest.mark.parametrize("entry", ["console", *soak("compose_up", "client", "git")])
async def test_each_client_deploys_a_project_with_only_the_proxy(user, entry):
    said = await getattr(user, entry)(project("shop", proxy=PROXY))
    assert said.is_applied, said.text
    done = await up(user, SHOP.replace("shop", "books"))
    assert "add the label traefik.enable=true" in done.err
    assert await audiences(user) == PROTECTED


@pytest.mark.soak
async def test_a_middleware_that_is_missing_closes_the_route_until_its_project_arrives(user):
    shop = project("shop", web=routed("web", "traefik.enable=true", ".middlewares=sec@docker"))
    for _ in range(2):
        assert "no project of this namespace defines the middleware sec" in (await up(user, shop)).err
    assert "MiddlewareMissing" in (await run(user, "get", "problems")).out
    await up(user, EDGE)
    assert (await audiences(user))["web.test"].startswith("users with a password in secret edge-sec")


async def test_weakening_the_proxy_needs_consent_also_after_down(user):
    await up(user, EDGE)
    await up(user, SHOP)
    for before in (PROTECTED, CLOSED):
        refused = await compose(user, OPEN_EDGE, "up", "-d")
        assert refused.code
        assert f"opens web.test to anyone, and not only to {OFFICE}" in refused.err
        assert await audiences(user) == before
        assert (await compose(user, EDGE, "down")).code == 0
    await up(user, EDGE)
    assert await audiences(user) == PROTECTED
    assert list(user.c.state.table(ProxyConfig)) == [("default", "edge")]
    await up(user, OPEN_EDGE, "--allow-wider")
    assert (await audiences(user))["web.test"] == "anyone"


@pytest.mark.soak
async def test_a_rollback_of_the_proxy_opens_nothing_unasked(user):
    await up(user, OPEN_EDGE)
    await up(user, SHOP)
    await up(user, EDGE)
    assert "--allow-wider" in (await run(user, "app", "rollback", "edge", "--no-wait")).err
    assert (await run(user, "app", "rollback", "edge", "--no-wait", "--keep-closed")).code == 0
    assert await audiences(user) == PROTECTED


@pytest.mark.soak
async def test_a_client_of_an_earlier_release_leaves_a_route_behind_its_proxy(user, monkeypatch):
    await up(user, EDGE)
    await up(user, SHOP)
    monkeypatch.setattr(proxy_config, "needs_of", lambda *_: None)
    await up(user, SHOP.replace("web:1", "web:2"))
    assert await audiences(user) == PROTECTED


@pytest.mark.soak
async def test_the_routes_of_a_deleted_proxy_stay_closed_until_somebody_opens_them(user):
    await up(user, EDGE)
    await up(user, SHOP)
    assert (await run(user, "app", "delete", "edge")).code == 0
    await compose(user, SHOP, "down")
    assert "that of project edge, was removed" in (await up(user, SHOP)).err
    assert await audiences(user) == CLOSED
    assert "--allow-wider" in (await run(user, "delete", "proxyconfig", "edge-removed")).err
    assert (await run(user, "delete", "proxyconfig", "edge-removed", "--allow-wider")).code == 0
    assert await audiences(user) == dict.fromkeys(PROTECTED, "anyone")


async def test_a_later_up_without_the_proxy_keeps_its_protections(user):
    web = routed("web", "traefik.enable=true", ".middlewares=sec")
    whole = project("shop", proxy=PROXY | {"profiles": ["edge"]}, web=web)
    assert (await compose(user, whole, "--profile", "edge", "up", "-d")).code == 0
    for text, words in ((whole, ()), (whole, ("web",)), (project("shop", web=web), ())):
        await up(user, text, *words)
        assert (await audiences(user))["web.test"].endswith(f"from {OFFICE}")
        assert not (await run(user, "get", "problems")).out.count("SecretMissing")
    plain = project("shop", web=routed("web", "traefik.enable=true"))
    assert "is an orphan" in (await up(user, plain)).err
    assert "--allow-wider" in (await compose(user, plain, "up", "-d", "--remove-orphans")).err
    assert await audiences(user) == {"web.test": OFFICE}


async def test_stopping_the_proxy_fails_and_names_the_command_that_closes_its_routes(user):
    whole = project("shop", proxy=PROXY, web=routed("web", "traefik.enable=true"))
    await up(user, whole, "web")
    for verb in ("stop", "kill"):
        done = await compose(user, whole, verb, "proxy")
        assert done.code
        assert "cloudlessctl compose down proxy" in done.err
    assert "compose up -d proxy" in (await compose(user, whole, "restart", "proxy")).err
    assert await audiences(user) == {"web.test": OFFICE}
    assert (await compose(user, whole, "down", "proxy")).code == 0
    await up(user, whole, "web")
    assert await audiences(user) == {"web.test": "nobody"}
    await up(user, whole, "proxy")
    assert await audiences(user) == {"web.test": OFFICE}


async def test_a_proxy_has_no_say_in_another_namespace_and_viewers_get_no_labels(user):
    await up(user, EDGE)
    await up(user, SHOP)
    await up(user, OPEN_EDGE, "-n", "other")
    await up(user, project("blog", web=routed("blog", "traefik.enable=true", ".middlewares=sec")), "-n", "third")
    assert await audiences(user) == PROTECTED
    assert await audiences(user, "third") == {"blog.test": "nobody"}
    (token := user.directory / "token").write_text(await user.c.api_token((Role.VIEWER, "default")))
    token.chmod(0o600)
    for kind in ("ingress", "proxyconfigs"):
        seen = await run(user, "--token-file", str(token), "get", kind, "-o", "json")
        assert "(hidden)" in seen.out
        assert "hush" not in seen.out
        assert HASH not in seen.out


SECOND = project("pub", proxy=traefik(WEB))


async def test_a_second_proxy_does_not_stop_a_working_route(user):
    await up(user, EDGE)
    await up(user, project("shop", web=routed("web", "traefik.enable=true")))
    done = await compose(user, SECOND, "up", "-d")
    assert (done.code, "web.test would stop working" in done.err) == (1, True), done.err
    assert await audiences(user) == {"web.test": OFFICE}


async def test_removing_one_of_two_proxies_opens_nothing(user):
    for text in (EDGE, SECOND, project("shop", web=routed("web", "traefik.enable=true"))):
        await up(user, text)
    await compose(user, EDGE, "down")
    assert await audiences(user) == {"web.test": "nobody"}


@pytest.mark.parametrize(
    ("labels", "warning"),
    [
        (["traefik.frontend.whitelistSourceRange=10.0.0.0/8"], "this label of Traefik 1 protects nothing"),
        (
            ["traefik.http.routers.wbe.middlewares=m", "traefik.http.middlewares.m.ipallowlist.sourcerange=10.0.0.0/8"],
            "the middleware 'm' protects no route",
        ),
    ],
)
async def test_a_restriction_that_traefik_would_ignore_is_named(user, labels, warning):
    assert warning in (await up(user, project("shop", web=routed("web", *labels)))).err
