"""Logins in front of applications, with Chromium, a real OpenID provider and a real oauth2-proxy."""

import contextlib
import ctypes
import json
import re
import secrets
import socket
import ssl
import subprocess
import threading
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path

import httpx
import pytest
from playwright.sync_api import expect

from cloudless.dev.fabric import AgentPlan, LocalFabric
from cloudless.dev.image import build_web_image
from cloudless.errors import CloudlessError
from cloudless.resources.ingress.model import INGRESS_LABEL
from cloudless.testing.addresses import free_port
from cloudless.testing.browser.console_browser import TIMEOUT_MS, chromium
from cloudless.testing.fabric import require_containerd, running_fabric
from cloudless.testing.fixtures.oidc import CLIENT_SECRET, OidcProvider, running_oidc_provider
from cloudless.testing.missing import missing
from cloudless.testing.network.ingress_node import require_haproxy
from cloudless.testing.network.pebble import running_pebble

pytestmark = [pytest.mark.containerd, pytest.mark.xdist_group("site-login"), pytest.mark.timeout(600)]

OAUTH2_PROXY = Path(__file__).parents[2] / "build/oauth2-proxy/bin/oauth2-proxy"
IMAGE = "cloudless.local/web:test"
PORTS = {"app": 8080, "oauth2-proxy": 4180}
ADA, BOB, COOKIE = "ada@example.com", "bob@example.com", "__Host-cloudless-site"
FORGED = dict.fromkeys(("Remote-User", "Remote_Groups", "Remote.Email", "X-Forwarded-User"), "forged")
CALLBACKS = {
    "wiki": "/.cloudless/callback",
    "shop": "/.cloudless/callback",
    "traefik": "/oauth2/callback",
    "nginx": "/oauth2/callback",
    "console": "/callback",
}
CONSOLE = {"rules": [{"host": "console.test"}], "console": True}


class Application(BaseHTTPRequestHandler):
    def do_GET(self):
        size = len(self.rfile.read(int(self.headers.get("Content-Length", 0))))
        body = json.dumps(
            {"path": self.path, "size": size, **{name.lower(): text for name, text in self.headers.items()}}
        )
        self.send_response(200)
        self.send_header("Content-Type", "text/plain")
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body.encode())

    def do_POST(self):
        self.do_GET()

    def log_message(self, *_):
        pass


@dataclass
class World:
    fabric: LocalFabric
    provider: OidcProvider
    port: int
    trust: ssl.SSLContext

    def url(self, site, target="/"):
        return f"https://{site}.test:{self.port}{target}"

    def get(self, site, target="/", session="", headers=()):
        """Sends the target as it is. Repeats the request while a stalled machine keeps the route closed."""
        sent = {"Host": f"{site}.test:{self.port}", "Cookie": f"{COOKIE}={session}", **dict(headers)}
        exact = {"sni_hostname": f"{site}.test", "target": target.encode()}

        def answered():
            with httpx.Client(verify=self.trust, trust_env=False, timeout=60) as client:
                got = client.get(f"https://127.0.0.1:{self.port}", headers=sent, extensions=exact)
            return got if got.status_code < 500 else None

        return self.fabric.wait_for(answered, what=f"an answer of {site}", retry=(httpx.TransportError,))

    def redirect_of(self, site, target, account):
        """The provider's redirect to the site, and the cookie of the login in progress."""
        started = self.get(site, target)
        back = self.provider.log_in(started.headers["location"], account).removeprefix(self.url(site, ""))
        return back, {"Cookie": started.headers["set-cookie"].partition(";")[0]}

    def session(self, site, target, account):
        back, pending = self.redirect_of(site, target, account)
        finished = self.get(site, back, headers=pending)
        assert finished.headers.get("location") == self.url(site, target), finished.text
        return finished.headers["set-cookie"].partition(";")[0].removeprefix(f"{COOKIE}=")

    def assert_ready(self):
        problems = [each for ingress in self.fabric.get("ingresses") for each in ingress["status"].get("problems", ())]
        assert not problems, str(problems)
        return True

    def apply(self, *documents):
        text = "\n---\n".join(documents)
        self.fabric.wait_for(
            lambda: self.fabric.ctl("apply", "-f", "-", stdin=text), what="the apply", retry=(CloudlessError,)
        )


def document(kind, name, **spec):
    return json.dumps({"apiVersion": "cloudless.dev/v1", "kind": kind, "metadata": {"name": name}, "spec": spec})


def rule(site, path="/", service="app"):
    return {"host": f"{site}.test", "path": path, "service": service}


def resources():
    declared = [{"name": name, "containerPort": port} for name, port in PORTS.items()]
    holder = {"name": "main", "image": IMAGE, "command": ["/bin/busybox", "sleep", "3600"], "ports": declared}
    yield document("Workload", "servers", replicas=1, containers=[holder], termination={"gracePeriod": "1s"})
    for name in PORTS:
        yield document("Service", name, workload="servers", ports=[{"port": 80, "targetPort": name}])
    yield document("Ingress", "wiki", rules=[rule("wiki")], login={"groups": ["dev"]})
    yield document("Ingress", "admin", rules=[rule("shop", "/admin")], login={"users": [ADA, BOB]})
    portals = [rule(site, "/oauth2", "oauth2-proxy") for site in ("traefik", "nginx")]
    yield document("Ingress", "open", rules=[rule("shop"), rule("other"), *portals])
    nginx = {"url": "https://$host/oauth2/auth", "signInUrl": "https://$http_host/oauth2/start?rd=$escaped_request_uri"}
    for style, auth in (("traefik", {"url": "http://oauth2-proxy/"}), ("nginx", nginx)):
        options = {**auth, "style": style, "responseHeaders": ["X-Auth-Request-Email"]}
        yield document("Ingress", style, rules=[rule(style)], forwardAuth=options)
    yield document("Ingress", "console", **CONSOLE)


def replica_socket(fabric, port):
    """Listens at the replica's address, for a server that runs on the host, where it reaches the provider."""
    (path,) = fabric.directory.glob("agents/edge/netns/*")

    def listen():
        with path.open() as namespace:
            assert ctypes.CDLL(None).setns(namespace.fileno(), 0) == 0
        return socket.create_server(("", port))

    with ThreadPoolExecutor(1) as thread:
        return thread.submit(listen).result()


@contextlib.contextmanager
def oauth2_proxy(directory, provider, listener):
    if not OAUTH2_PROXY.exists():
        missing("oauth2-proxy is not installed: run scripts/setup --dev --system")
    flags = f"--provider=oidc --oidc-issuer-url={provider.issuer} --client-id=sites --code-challenge-method=S256"
    flags += " --http-address=fd:3 --upstream=static://202 --reverse-proxy --set-xauthrequest"
    flags += " --email-domain=example.com --whitelist-domain=.test:*"
    keys = {"OAUTH2_PROXY_CLIENT_SECRET": CLIENT_SECRET, "OAUTH2_PROXY_COOKIE_SECRET": secrets.token_hex(16)}
    argv = ["/bin/sh", "-c", 'export LISTEN_PID=$$ LISTEN_FDS=1; exec "$0" "$@" 3<&0', OAUTH2_PROXY, *flags.split()]
    with (
        listener,
        (directory / "oauth2-proxy.log").open("w") as log,
        subprocess.Popen(argv, stdin=listener, env=keys, stdout=log, stderr=log) as process,
    ):
        try:
            yield
        finally:
            process.kill()


@pytest.fixture(scope="module")
def world(tmp_path_factory):
    require_haproxy()
    require_containerd()
    directory, https = tmp_path_factory.mktemp("sites"), free_port()
    (directory / "secret").write_text(CLIENT_SECRET)
    callbacks = [f"https://{site}.test:{https}{path}" for site, path in CALLBACKS.items()]
    listener = {"ingress-https-listen": f"127.0.0.1:{https}"}
    agent = AgentPlan("edge", 1, runtimes=("containerd",), labels={INGRESS_LABEL: "true"}, settings=listener)
    with contextlib.ExitStack() as stack:
        provider = stack.enter_context(running_oidc_provider(directory, sites=callbacks))
        settings = {"oidc-issuer": provider.issuer, "oidc-client-id": "sites", "oidc-roles": "dev=viewer"}
        settings |= {"oidc-client-secret-file": str(directory / "secret"), "session-silence-misses-min": "60"}
        fabric = stack.enter_context(
            running_fabric(
                directory,
                tag="clsite",
                agents=[agent],
                coordinator_settings=settings,
                in_process_ctl=True,
            )
        )
        found = World(fabric, provider, https, ssl.create_default_context(cadata=fabric.ctl("auth", "bundle").stdout))
        build_web_image(directory / "web.tar", IMAGE)
        fabric.ctl("image", "import", str(directory / "web.tar"))
        found.apply(*resources())
        fabric.ctl("rollout", "status", "servers")
        stack.enter_context(oauth2_proxy(directory, provider, replica_socket(fabric, PORTS["oauth2-proxy"])))
        application = stack.enter_context(ThreadingHTTPServer(("", 0), Application, bind_and_activate=False))
        application.socket.close()
        application.socket = replica_socket(fabric, PORTS["app"])
        threading.Thread(target=application.serve_forever, daemon=True).start()
        stack.callback(application.shutdown)
        fabric.wait_for(found.assert_ready, what="the routes", retry=(AssertionError, CloudlessError), timeout_s=120)
        for site in (*CALLBACKS, "other"):
            found.get(site)
        yield found


@pytest.fixture(scope="module")
def browser(world):
    with chromium() as started:
        yield started


@pytest.fixture
def page(browser):
    with browser.new_context(ignore_https_errors=True) as context:  # Chromium does not know the fabric's CA
        context.set_default_timeout(TIMEOUT_MS)
        yield context.new_page()


def sign_in(page, account):
    page.locator("[name=login]").fill(account)
    page.locator("[name=password]").fill("any")
    page.get_by_role("button", name="Sign-in").click()
    page.get_by_role("button", name="Continue").click()


def seen_at(page, url):
    page.wait_for_url(lambda at: at == url)
    return json.loads(page.locator("pre").inner_text())


def fetch(page, **options):
    return page.evaluate(
        "(options) => fetch('/', options).then(async (got) => [got.status, await got.text()])", options
    )


def session_in(page):
    return next(each["value"] for each in page.context.cookies() if each["name"] == COOKIE)


def test_a_browser_logs_in_returns_to_its_page_and_is_shut_out_by_a_revocation(world, page):
    page.goto(url := world.url("wiki", "/notes?a=1&b=%2F"))
    sign_in(page, "ada")
    seen = seen_at(page, url)
    assert (seen["remote-user"], seen["x-forwarded-email"], seen["remote-groups"]) == (ADA, ADA, "dev,choir")
    assert page.evaluate("document.cookie = 'own=1', document.cookie") == "own=1"
    _, text = fetch(page, method="POST", body="x" * 500_000, headers=FORGED)
    assert "forged" not in text
    assert [json.loads(text)[key] for key in ("size", "cookie", "remote-user")] == [500_000, "own=1", ADA]
    assert f"login to {world.url('wiki', '')}" in world.fabric.ctl("auth", "token", "list").stdout
    world.fabric.ctl("auth", "token", "revoke", session_in(page).partition("_")[0])
    world.fabric.wait_for(lambda: fetch(page)[0] == 401, what="the revocation")


@pytest.mark.parametrize(("account", "cause"), [("bob", f"{BOB} may not use this page"), ("eve", "has not verified")])
def test_another_user_of_the_provider_gets_no_session(world, page, account, cause):
    page.goto(world.url("wiki"))
    sign_in(page, account)
    expect(page.get_by_text(cause)).to_be_visible()
    assert fetch(page, headers=FORGED)[0] == 401


def test_forged_headers_and_encoded_paths_get_nothing(world):
    spellings = "/admin /%61dmin //admin /x/../admin /x/%2e%2e/admin /x/..%2fadmin /admin;x /admin%2fx /x/..;/admin"
    for target in (*spellings.split(), "/.cloudless/callback/../../admin", "/%2ecloudless/callback"):
        assert world.get("shop", target, "0_0", FORGED).status_code in (302, 400, 403), target
    for site in ("shop", "other"):  # open routes to the same application
        assert "forged" not in world.get(site, "/", headers=FORGED).json().values()


def test_a_session_is_good_for_one_site_until_its_logout(world):
    session = world.session("shop", "/admin", "ada")
    assert world.get("shop", "/admin", session).json()["remote-user"] == ADA
    assert "cookie" not in world.get("shop", "/open", session).json()
    assert world.get("wiki", "/", session).status_code == 302
    assert world.get("shop", "/.cloudless/logout", session, {"Sec-Fetch-Site": "cross-site"}).status_code == 403
    assert "logged out" in world.get("shop", "/.cloudless/logout", session).text
    assert world.get("shop", "/admin", session).status_code == 302


def test_only_the_browser_and_the_site_that_began_a_login_can_finish_it_and_only_once(world):
    back, pending = world.redirect_of("shop", "/admin", "ada")
    attempts = (("shop", {}), ("wiki", pending), ("shop", pending), ("shop", pending))
    assert [world.get(site, back, headers=cookie).status_code for site, cookie in attempts] == [403, 403, 302, 403]


@pytest.mark.soak
def test_a_user_needs_no_role_and_is_shut_out_when_the_ingress_drops_the_name(world):
    session = world.session("shop", "/admin", "bob")
    assert world.get("shop", "/admin", session).json()["remote-user"] == BOB
    world.apply(document("Ingress", "admin", rules=[rule("shop", "/admin")], login={"users": [ADA]}))
    world.fabric.wait_for(lambda: world.get("shop", "/admin", session).status_code == 403, what="the refusal")


def test_a_removed_user_of_the_provider_cannot_log_in_until_readmitted(world):
    session = world.session("shop", "/admin", "ada")
    assert re.search(rf"oidc/{ADA} .* shop\.test", world.fabric.ctl("user", "list").stdout)
    world.fabric.ctl("user", "remove", ADA)
    try:
        world.fabric.wait_for(lambda: world.get("shop", "/admin", session).status_code == 302, what="the removal")
        back, pending = world.redirect_of("shop", "/admin", "ada")
        assert "was removed" in world.get("shop", back, headers=pending).text
    finally:
        world.fabric.ctl("user", "readmit", f"oidc/{ADA}")
    assert world.get("shop", "/admin", session).status_code == 302
    assert world.session("shop", "/admin", "ada")


@pytest.mark.soak
def test_a_site_with_both_kinds_of_people_offers_the_provider_at_the_console(world, page):
    world.apply(document("Ingress", "admin", rules=[rule("shop", "/admin")], login={"users": [ADA, "user/admin"]}))
    page.goto(url := world.url("shop", "/admin"))
    expect(page.get_by_role("heading")).to_have_text("Log in to shop.test")
    page.get_by_role("button", name="Continue with single sign-on").click()
    sign_in(page, "ada")
    assert seen_at(page, url)["remote-user"] == ADA
    world.apply(document("Ingress", "admin", rules=[rule("shop", "/admin")], login={"users": [ADA]}))


@pytest.mark.parametrize("style", ["traefik", "nginx"])
@pytest.mark.soak
def test_a_browser_logs_in_through_oauth2_proxy(world, page, style):
    forged = {"X-Auth-Request-Email": "forged", "X_Auth_Request_Email": "forged"}
    assert world.get(style, headers=forged).status_code in (302, 403)
    page.goto(url := world.url(style, "/notes?a=1&b=2"))
    if style == "traefik":  # the checker's own page
        page.get_by_role("button", name="Sign in with").click()
    sign_in(page, "ada")
    assert seen_at(page, url)["x-auth-request-email"] == ADA
    status, text = fetch(page, headers=forged)
    assert (status, "forged" in text) == (200, False)


@pytest.mark.soak
def test_the_console_works_behind_its_ingress(world, page):
    page.goto(world.url("console", "/workloads"))
    page.get_by_role("button", name="Continue with single sign-on").click()
    sign_in(page, "ada")
    expect(page.get_by_role("link", name="servers").first).to_be_visible()
    world.apply(document("Workload", "later", replicas=0, containers=[{"name": "main", "image": IMAGE}]))
    expect(page.get_by_role("link", name="later").first).to_be_visible()  # through the WebSocket
    token = world.fabric.ctl("auth", "token", "create", "--role", "viewer").stdout.strip()
    assert world.get("console", "/v1/nodes", headers={"Authorization": f"Bearer {token}"}).status_code == 401


def test_only_an_administrator_controls_the_host_of_the_console(world, tmp_path):
    ctl, context = world.fabric.ctl, str(tmp_path / "olga.yaml")
    ctl("user", "put", "olga", "--role", "operator", "--out", context)
    for name, spec, refusal in (
        ("second", {**CONSOLE, "rules": [{"host": "second.test"}]}, "needs role admin"),
        ("console", {"rules": [rule("console")]}, "needs role admin"),
        ("beside", {"rules": [rule("console", "/app")]}, "cannot share the host"),
    ):
        apply = ("--config", context, "apply", "--allow-wider", "-f", "-")  # the service has a login elsewhere
        done = ctl(*apply, stdin=document("Ingress", name, **spec), check=False)
        assert refusal in done.stderr
    assert "needs role admin" in ctl("--config", context, "delete", "ingress", "console", check=False).stderr


@pytest.mark.soak
def test_the_console_gets_a_certificate_from_acme(tmp_path):
    host, https = "console.example.org", free_port()
    with running_pebble(tmp_path / "pebble", lifetime_s=3600) as pebble:
        pebble.point(host, "127.0.0.1")
        listen = {"ingress-listen": f"127.0.0.1:{pebble.http_port}", "ingress-https-listen": f"127.0.0.1:{https}"}
        agent = AgentPlan("edge", 1, runtimes=("process",), labels={INGRESS_LABEL: "true"}, settings=listen)
        acme = {re.sub("_+", "-", name): str(value).replace("True", "true") for name, value in pebble.settings.items()}
        trust = ssl.create_default_context(cadata=pebble.root_pem())
        with (
            running_fabric(
                tmp_path, tag="clsitep", agents=[agent], with_containerd=False, coordinator_settings=acme
            ) as fabric,
            httpx.Client(verify=trust, trust_env=False, headers={"Host": host}) as client,
        ):
            fabric.ctl("apply", "-f", "-", stdin=document("Ingress", "console", rules=[{"host": host}], console=True))
            url = f"https://127.0.0.1:{https}/console/login"
            got = fabric.wait_for(
                lambda: client.get(url, extensions={"sni_hostname": host}).raise_for_status(),
                what="the console",
                retry=(httpx.HTTPError,),
            )
            assert got.json() == {"methods": ["password", "token"]}
