"""Logging in to the console of a coordinator, and what only a real browser can show of its protections."""

import json
import threading
from contextlib import contextmanager
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

import pytest
from playwright.sync_api import expect

from cloudless.ctl.commands.console import redirect_file
from cloudless.errors import CloudlessError
from cloudless.testing.addresses import free_port
from cloudless.testing.browser.console_browser import axe_violations, local_console, origin_of
from cloudless.testing.fabric import running_fabric
from cloudless.testing.fixtures.oidc import running_oidc_provider

FETCH = """async ([method, url, body]) => {
  const headers = {"X-Cloudless-CSRF": localStorage.getItem("cloudless.csrf")};
  const response = await fetch(url, {method, headers, body: body ?? undefined});
  return [response.status, await response.json()];
}"""
TERMINAL = """(replicaId) => new Promise((resolve) => {
  const socket = new WebSocket(location.origin.replace("http", "ws") + "/console/terminal");
  const send = (frame) => socket.send(JSON.stringify(frame));
  let output = "";
  socket.binaryType = "arraybuffer";
  socket.onopen = () => send({csrfToken: localStorage.getItem("cloudless.csrf"), replicaId});
  socket.onclose = () => resolve({output});
  socket.onmessage = ({data}) => {
    if (typeof data !== "string") return void (output += new TextDecoder().decode(data));
    if (!JSON.parse(data).ready) return resolve({output, ...JSON.parse(data)});
    send({columns: 101, rows: 33});
    const line = 'until [ "$(stty size)" = "33 101" ]; do sleep 0.1; done; echo $((6*7)); exit 3\\n';
    socket.send(new TextEncoder().encode(line));
  };
})"""


def fetch(page, verb, url, body=None):
    """As the console's own script would; again while there is no leader."""
    for _ in range(20):
        status, answer = page.evaluate(FETCH, [verb, url, body])
        if status not in (503, 504):
            break
        page.wait_for_timeout(1000)
    return status, answer


def log_in_with_token(fabric, visits, role):
    created = fabric.wait_for(
        lambda: fabric.ctl("auth", "token", "create", "--role", role), what="a token", retry=(CloudlessError,)
    )
    page = visits.page(f"https://{fabric.address('c2', 'http')}")
    page.goto("/nodes")
    page.get_by_label("API token").fill(created.stdout.strip())

    def accepted():  # not while there is no leader
        with page.expect_response(lambda response: response.request.method == "POST") as answer:
            page.get_by_role("button", name="Log in").click()
        return answer.value.status not in (503, 504)

    fabric.wait_for(accepted, what="the login", timeout_s=120, poll_s=1)
    expect(page.get_by_role("button", name="Log out")).to_be_visible()
    return page


def test_a_viewer_logs_in_with_a_token_cannot_write_and_logs_out(fabric, visits):
    page = log_in_with_token(fabric, visits, "viewer")
    expect(page.get_by_role("link", name="laptop").first).to_be_visible()
    assert page.evaluate("document.cookie") == ""
    assert "clt_" not in json.dumps(page.context.storage_state())
    assert fetch(page, "POST", "/v1/workloads/web:scale", '{"replicas": 9}')[0] == 403
    assert fetch(page, "PUT", "/console/object?bucket=photos&key=by-a-viewer", "x")[0] == 403
    page.get_by_role("button", name="Log out").click()
    expect(page.get_by_label("API token")).to_be_visible()
    assert page.context.cookies() == []
    assert axe_violations(page) == []


@pytest.mark.soak
def test_a_user_who_only_answers_tasks_sees_only_those(fabric, visits):
    page = log_in_with_token(fabric, visits, "tasks")
    expect(page.get_by_role("heading", level=1)).to_have_text("Tasks")
    expect(page.get_by_role("navigation", name="Main").get_by_role("link")).to_have_text(["Tasks"])
    expect(page.get_by_role("button", name="Search")).to_have_count(0)


@pytest.mark.soak
def test_an_admin_adds_a_device(fabric, visits):
    page = log_in_with_token(fabric, visits, "admin")
    dialog = page.get_by_role("dialog")
    page.get_by_role("button", name="Add device").click()
    dialog.get_by_label("Node name").fill("cellar")
    expect(dialog.get_by_label("Valid for").get_by_role("option")).to_have_text(["15 minutes", "1 hour"])

    def created():  # not while there is no leader
        with page.expect_response(lambda response: response.url.endswith("/console/join")) as answer:
            dialog.get_by_role("button", name="Create join command").click()
        return answer.value.status not in (503, 504)

    fabric.wait_for(created, what="the command", timeout_s=120, poll_s=1)
    expect(dialog.get_by_role("figure", name="join command")).to_contain_text("--pinnedpubkey")
    status, refusal = fetch(page, "POST", "/console/join", '{"ttlMs": 86400000}')
    assert (status, refusal["error"]["reason"]) == (403, "CertificateRequired")


def test_a_coordinator_serves_a_terminal_and_never_renders_a_stored_page(fabric, visits):
    page = log_in_with_token(fabric, visits, "operator")
    replica = fabric.wait_for(
        lambda: [
            r["id"] for r in fabric.get("replicas") if (r["workload"], r["status"].get("phase")) == ("db", "Ready")
        ],
        what="the database",
        retry=(CloudlessError,),
    )[0]
    for _ in range(10):
        ended = page.evaluate(TERMINAL, replica)
        if ended.get("error", {}).get("code") not in ("unavailable", "deadline_exceeded"):
            break
        page.wait_for_timeout(3000)
    assert ended.get("exitCode") == 3, ended
    assert "42" in ended["output"]

    # Larger than what a connection may send before it has authenticated.
    markup = "<script>localStorage.setItem('ran', 'yes')</script>" + " " * 300_000
    query = "?bucket=photos&key=odd%20%2B%20%C3%A4/../page%22.html"
    assert fetch(page, "PUT", f"/console/object{query}", markup)[0] == 200
    listed = fetch(page, "GET", "/console/objects?bucket=photos&prefix=odd%20%2B%20%C3%A4/../")[1]["objects"]
    assert [(each["key"], each["size"]) for each in listed] == [('odd + ä/../page".html', len(markup))]
    with page.expect_download(timeout=300_000) as download:
        for _ in range(10):
            link = fetch(page, "POST", f"/console/object:link{query}")[1]["url"]
            with page.expect_response("**/console/download?*") as served:
                page.evaluate("(url) => location.assign(url)", link)
            if served.value.status not in (503, 504):
                break
            page.wait_for_timeout(3000)
            page.goto("/nodes")
    assert download.value.path().read_text() == markup
    assert page.evaluate("localStorage.getItem('ran')") is None
    assert visits.page(origin_of(page.url)).goto(link).status == 403  # in another browser
    assert fetch(page, "DELETE", f"/console/object{query}")[0] == 200


@contextmanager
def another_site():
    """On another port of the console's host, as a workload's pages would be. Yields its origin."""

    class Blank(BaseHTTPRequestHandler):
        def do_GET(self):
            self.send_response(200)
            self.send_header("Content-Type", "text/html")
            self.end_headers()

        def log_message(self, *_):
            pass

    with ThreadingHTTPServer(("127.0.0.1", 0), Blank) as server:
        threading.Thread(target=server.serve_forever, args=(0.05,), daemon=True).start()
        try:
            yield f"http://127.0.0.1:{server.server_port}"
        finally:
            server.shutdown()


def test_the_opened_file_logs_in_and_another_origin_is_refused(fabric, visits, tmp_path):
    with local_console(fabric.context_file) as url, another_site() as other:
        console = origin_of(url)
        page = visits.page(console, also=other)
        page.goto(redirect_file(tmp_path, url), wait_until="commit")
        expect(page.get_by_role("button", name="Log out")).to_be_visible()
        assert "key" not in page.url
        page.goto(other)
        assert page.evaluate("localStorage.length") == 0
        form = "(form) => document.body.appendChild(Object.assign(document.createElement('form'), form)).submit()"
        socket = """(url) => new Promise((resolve) => {
          const socket = new WebSocket(url);
          socket.onopen = () => resolve("open");
          socket.onerror = () => resolve("refused");
        })"""
        assert page.evaluate(socket, f"ws{console[4:]}/console/streams") == "refused"
        with page.expect_response(f"{console}/v1/**") as posted:
            page.evaluate(form, {"method": "post", "action": f"{console}/v1/workloads/web:scale?replicas=9"})
        assert posted.value.status == 403


@pytest.fixture
def with_provider(tmp_path):
    address = f"127.0.0.1:{free_port()}"
    callback = f"https://{address}/callback"
    with running_oidc_provider(tmp_path, console=callback) as provider:
        settings = {"listen-http": address, "oidc-issuer": provider.issuer, "oidc-client-id": "console"}
        settings |= {"oidc-roles": "dev=operator@shop", "oidc-redirect-uris": callback}
        with running_fabric(
            tmp_path, tag="clsso", agents=(), with_containerd=False, coordinator_settings=settings, in_process_ctl=True
        ) as local:
            yield local, provider, f"https://{address}"


@pytest.mark.soak
def test_a_user_logs_in_at_the_identity_provider_and_logout_revokes_the_token(with_provider, visits):
    local, provider, origin = with_provider
    page = visits.page(origin, also=provider.issuer)
    page.goto("/tasks")
    page.get_by_role("button", name="Continue with single sign-on").click()
    page.locator("[name=login]").fill("ada")
    page.locator("[name=password]").fill("any")
    page.get_by_role("button", name="Sign-in").click()
    page.get_by_role("button", name="Continue").click()
    expect(page.get_by_role("navigation").first).to_be_visible()
    expect(page.get_by_text("ada@example.com").first).to_be_visible()
    assert page.url == f"{origin}/tasks"
    assert "oidc/ada" in local.ctl("auth", "token", "list").stdout
    page.get_by_role("button", name="Log out").click()
    expect(page.get_by_label("API token")).to_be_visible()
    assert "oidc/ada" not in local.ctl("auth", "token", "list").stdout
