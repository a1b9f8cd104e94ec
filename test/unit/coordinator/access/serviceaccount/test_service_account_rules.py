import asyncio
from types import SimpleNamespace

import pytest

from cloudless.agent.runtime import service_accounts
from cloudless.agent.runtime.service_accounts import ServiceAccounts, TokenSource
from cloudless.agent.runtime_api import Sandbox
from cloudless.core.spec import Container, Metadata, WorkloadSpec
from cloudless.errors import Unavailable
from cloudless.resources.serviceaccount.model import ServiceAccountSpec, validate_service_account
from cloudless.testing.waiting import eventually

SPEC = WorkloadSpec(containers=(Container(name="main", image="web:1"),), service_account="bot")


@pytest.mark.parametrize(("role", "problems"), [("", 0), ("viewer", 0), ("operator", 0), ("admin", 1), ("Admin", 1)])
def test_an_account_is_at_most_an_operator(role, problems):
    assert len(list(validate_service_account(Metadata("bot", "shop"), ServiceAccountSpec(role)))) == problems


async def test_the_token_is_renewed_through_an_outage_and_the_bundle_follows(tmp_path, monkeypatch):
    monkeypatch.setattr(service_accounts, "_RETRY_S", 0.01)
    answers = iter([("cls_first", 20), None, None, ("cls_second", 3_600_000)])
    credentials = SimpleNamespace(bundle_pem=b"old", trust_domain="fabric.example")

    async def issue(replica_id):
        if (answer := next(answers)) is None:
            raise Unavailable("no coordinator is connected")
        return answer

    accounts, sandbox = ServiceAccounts(), Sandbox("web-1", "shop", "web", 1, SPEC)
    accounts.fabric = TokenSource(issue, lambda: credentials, tuple)
    await accounts.prepare("web-1", tmp_path)
    assert (tmp_path / "token").read_text() == "cls_first"
    await eventually(lambda: (tmp_path / "token").read_text(), lambda text: text == "cls_second", what="the renewal")
    assert not accounts.outdated(sandbox)
    credentials.bundle_pem = b"new"
    assert accounts.outdated(sandbox)
    await accounts.prepare("web-1", tmp_path)
    assert (tmp_path / "ca.crt").read_bytes() == b"new"
    accounts.close()
    await asyncio.sleep(0)
