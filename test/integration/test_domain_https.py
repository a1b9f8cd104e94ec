"""`domain add` and `domain https` choose a CA without a settings file. The test plays the ingress node."""

import asyncio
import io
import json
import os
import pty
import sys
from unittest import mock

import pytest
from aiohttp import web
from cryptography import x509

from cloudless.coordinator.core.commands import ReportNode, UpdateNode
from cloudless.coordinator.network.acme.state import SetAcmeAgreement, agreement_of
from cloudless.coordinator.network.certificates import serving
from cloudless.core.access.certificate import LETS_ENCRYPT
from cloudless.core.model import NodeState, Role
from cloudless.ctl.app import App
from cloudless.ctl.main import run as run_ctl
from cloudless.resources.ingress.model import INGRESS_LABEL, Ingress
from cloudless.testing.coordinator import running_coordinator
from cloudless.testing.ctl import in_thread
from cloudless.testing.deploying_user import user as user
from cloudless.testing.network.certificates import self_signed
from cloudless.testing.network.pebble import running_pebble
from cloudless.testing.waiting import eventually

SHOP = "name: shop\nservices:\n  web: {image: 'web:1', expose: [80]}\n"
HOST = "shop.example.org"
ADD = ("domain", "add", "shop", HOST, "--anyone", "--no-wait")
OTHER_CA = "https://localhost:1/directory"


async def run(user, *words):
    return await in_thread(user.c.admin_context, *words)


async def typing(user, answer, *words):
    """Runs a command whose standard input is a terminal, and returns its messages."""
    controller, terminal = pty.openpty()
    os.write(controller, f"{answer}\n".encode())
    app, messages = App(environment={"CLOUDLESS_CONFIG": str(user.c.admin_context)}), io.StringIO()
    with open(terminal) as stdin, mock.patch.object(sys, "stdin", stdin), mock.patch.object(sys, "stderr", messages):
        assert await asyncio.to_thread(run_ctl, list(words), app) == 0
    os.close(controller)
    return messages.getvalue()


async def test_one_command_gets_a_certificate_from_pebble(user, tmp_path):
    c = user.c

    async def answer(request):
        return web.Response(text=next(text for _, _, text in serving.challenges(c.state)))

    def status():
        return serving.status_of(c.state, "default", HOST, now_ms=c.store.now_ms())

    await user.compose_up(SHOP)
    await run(user, *ADD)
    await eventually(lambda: status().remedy, lambda seen: "domain https --agree-to-terms" in seen, what="the remedy")
    with running_pebble(tmp_path / "pebble") as pebble:
        runner = web.ServerRunner(web.Server(answer))
        await runner.setup()
        await web.TCPSite(runner, "127.0.0.1", pebble.http_port).start()
        try:
            await c.node("a")
            await c.store.propose(UpdateNode("a", set_labels={INGRESS_LABEL: "true"}), actor="user/admin")
            choice = ("--agree-to-terms", "--acme-directory", pebble.settings["acme__directory_url"])
            await run(user, *ADD, *choice)
            await c.store.propose(ReportNode("a", NodeState.READY), actor="node/a")
            await eventually(lambda: status().remedy, lambda seen: "--ca-file" in seen, what="the unknown root")
            assert "--ca-file" in (await run(user, "domain", "https")).err
            assert "the fabric tries again in" in (await run(user, *ADD)).out

            await run(user, "domain", "https", "--ca-file", str(pebble.settings["acme__ca_file"]))
            await c.store.propose(ReportNode("a", NodeState.READY), actor="node/a")
            ((_, token, _),) = await eventually(lambda: list(serving.challenges(c.state)), what="the challenge")
            await serving.acknowledge(c.store, "a", [token])
            await eventually(lambda: status().state, lambda state: state == "Ready", what="the certificate")
            assert pebble.orders == 1

            said = (await run(user, "domain", "https", "--contact", "ada@example.org")).out
            assert said.strip().endswith("its account has the address ada@example.org")
            assert "notices" not in said + (await run(user, "domain", "https", "--help")).out

            before, root = agreement_of(c.state), ("--ca-file", str(pebble.settings["acme__ca_file"]))
            (tmp_path / "other.pem").write_bytes(self_signed("ca.example.org")["tls.crt"])
            for mistake in ((*choice[:2], f"{choice[2]}r", *root), ("--ca-file", str(tmp_path / "other.pem"))):
                assert "keeps its present CA" in (await run(user, "domain", "https", *mistake)).err
            assert agreement_of(c.state) == before
            other_name = choice[2].replace("localhost", "LOCALHOST")
            assert (await run(user, "domain", "https", *choice[:2], other_name, *root)).code == 0
            await run(user, "domain", "https", *choice, *root)
        finally:
            await runner.cleanup()

    assert "are not renewed" in (await run(user, "domain", "https", "--off")).err
    await eventually(lambda: status().last_error, what="the warning")
    assert status().state == "Ready"


async def test_an_admin_at_a_terminal_is_asked_once_and_only_for_a_public_name(user, tmp_path):
    await user.compose_up(SHOP)
    assert "Let's Encrypt can" not in await typing(user, "yes", *ADD[:3], "shop.home.arpa", *ADD[4:])
    (tmp_path / "token").write_text(await user.c.api_token((Role.OPERATOR, "*")))
    assert "Let's Encrypt can" not in await typing(user, "yes", *ADD, "--token-file", str(tmp_path / "token"))
    assert "letsencrypt.org/repository" in await typing(user, "", *ADD)
    await run(user, *ADD, "--agree-to-terms", "--dry-run")
    assert agreement_of(user.c.state).directory_url == ""
    # Without an ingress node, the coordinator does not contact the CA.
    assert "Let's Encrypt can" in await typing(user, "yes", *ADD)
    assert agreement_of(user.c.state).directory_url == LETS_ENCRYPT
    assert "Let's Encrypt can" not in await typing(user, "yes", *ADD[:3], "other.example.org", *ADD[4:])


async def test_a_repeat_changes_only_what_its_flags_name(user, tmp_path):
    pair = self_signed("ca.example.org")
    (tmp_path / "root.pem").write_bytes(
        (pair["tls.key"] + pair["tls.crt"]).decode().replace("\n", "\r\n").encode("utf-16")
    )
    https = ("domain", "https")
    await run(user, *https, "--agree-to-terms", "--acme-directory", OTHER_CA, "--ca-file", str(tmp_path / "root.pem"))
    await run(user, *https, "--contact", "me@example.org")
    await run(user, *https, "--agree-to-terms")
    stored = agreement_of(user.c.state)
    assert (stored.directory_url, stored.contact) == (OTHER_CA, "me@example.org")
    assert x509.load_pem_x509_certificates(stored.ca_pem.encode()) == x509.load_pem_x509_certificates(pair["tls.crt"])
    assert "PRIVATE KEY" not in stored.ca_pem
    assert "have not been accepted" in (await run(user, *https, "--acme-directory", LETS_ENCRYPT)).err
    done = await run(user, *https, "--acme-directory", LETS_ENCRYPT, "--agree-to-terms", "--contact", "", "-o", "json")
    shown = json.loads(done.out)
    assert (shown["directoryUrl"], shown.get("contact", ""), shown.get("hasOwnRoot", False)) == (
        LETS_ENCRYPT,
        "",
        False,
    )


async def test_a_refusal_stores_neither_the_domain_nor_the_agreement(user, tmp_path):
    await user.compose_up(SHOP)
    (tmp_path / "text").write_text("no certificate")
    for words, cause in (
        (("--acme-directory", OTHER_CA), "have not been accepted"),
        (("--agree-to-terms", "--acme-directory", "http://ca.example.org/dir"), "is not an https:// URL"),
        (("--agree-to-terms", "--acme-directory", "https://me:secret@ca.example.org/"), "without a login"),
        (("--agree-to-terms", "--ca-file", str(tmp_path / "text")), "has no PEM certificate"),
        (("--agree-to-terms", "--ca-file", str(tmp_path / "none")), "none"),
        (("--agree-to-terms", "--service", "wbe"), "name one of"),
    ):
        assert cause in (await run(user, *ADD, *words)).err
    assert (
        "not an email address" in (await run(user, "domain", "https", "--agree-to-terms", "--contact", "a@b, c@d")).err
    )
    assert (agreement_of(user.c.state).directory_url, dict(user.c.state.table(Ingress))) == ("", {})


@pytest.mark.parametrize("agreed", [True, False])
async def test_a_settings_file_wins(tmp_path, agreed):
    async with running_coordinator(tmp_path, acme__directory_url=OTHER_CA, acme__agree_to_terms=agreed) as c:
        await c.store.propose(SetAcmeAgreement(LETS_ENCRYPT), actor="user/admin")
        shown = (await in_thread(c.admin_context, "domain", "https")).out
        assert (OTHER_CA in shown, "nothing is ordered" in shown) == (True, not agreed)
        assert ((await in_thread(c.admin_context, "domain", "https", "--agree-to-terms")).code == 0) == agreed
        assert "take precedence" in (await in_thread(c.admin_context, "domain", "https", "--off")).err
