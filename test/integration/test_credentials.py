"""Listing and revoking single credentials, against a real coordinator."""

from __future__ import annotations

import json
from collections.abc import AsyncIterator
from pathlib import Path
from typing import Any

import pytest

from cloudless import admin_context
from cloudless.aio.clock import SystemClock
from cloudless.api.v1 import control_pb2, control_pb2_grpc
from cloudless.coordinator.access.api_tokens.state import ApiToken, CreateApiToken
from cloudless.coordinator.access.core.certificates import KEYS_PER_USER_MAX
from cloudless.coordinator.core.authority import certificate_id, recorded
from cloudless.coordinator.network.devices.state import AddAccessDevice
from cloudless.coordinator.people.accounts.last_use import UseRecorder
from cloudless.coordinator.rpc.services.reissue import reissue
from cloudless.core.model import CredentialUse, Role
from cloudless.errors import CloudlessError, Unauthenticated
from cloudless.identity.credentials import Credentials
from cloudless.identity.csr import make_csr, read_certificate
from cloudless.identity.keys import key_pem, load_key_pem, new_private_key
from cloudless.identity.spiffe import USER, SpiffeId
from cloudless.resources.access import keys
from cloudless.resources.access.model import AccessDevice
from cloudless.testing.coordinator import RunningCoordinator, failure_of, running_coordinator
from cloudless.testing.ctl import in_thread

PASSWORD, HOUR_MS = "correct horse battery", 3_600_000
ADMIN = {"role": "ROLE_ADMIN", "namespace": "*"}


class Ahead(SystemClock):
    by_ms = -60_000  # TLS compares certificates with the real time

    def now_ms(self) -> int:
        return super().now_ms() + self.by_ms


@pytest.fixture
def clock() -> Ahead:
    return Ahead()


@pytest.fixture
async def c(tmp_path: Path, clock: Ahead) -> AsyncIterator[RunningCoordinator]:
    async with running_coordinator(tmp_path, clock=clock) as running:
        yield running


def offline(c: RunningCoordinator, description: str) -> Credentials:
    """As `cluster admin-context`: the fabric does not learn of it."""
    authority = c.coordinator.identity.authority
    return admin_context.signed(
        authority, "admin", coordinators=(), ttl_ms=720 * HOUR_MS, description=description
    ).credentials()


def id_of(credentials: Credentials) -> str:
    return certificate_id(read_certificate(credentials.chain_pem).public_key_sha256)


async def minted(c: RunningCoordinator, by: Credentials, method: str = "PutUser", name: str = "admin") -> Credentials:
    key = new_private_key()
    fields = {"name": name, "bindings": [ADMIN]} if method == "PutUser" else {}
    answer = await c.call(method, by, csr_der=make_csr(key, SpiffeId(c.trust_domain, USER, name)), **fields)
    chain = answer.certificate_chain_pem.encode()
    return Credentials.from_pem(key_pem=key_pem(key), chain_pem=chain, bundle_pem=by.bundle_pem)


async def member(c: RunningCoordinator, by: Credentials, name: str) -> str:
    invited = await c.call("InvitePerson", by, name=name, bindings=[ADMIN])
    return str(
        (await c.call("AcceptInvitation", "", invitation=invited.invitation, password=PASSWORD)).result.bearer_token
    )


async def refusal(c: RunningCoordinator, by: Credentials | str, method: str = "WhoAmI", **fields: Any) -> str:
    try:
        await c.call(method, by, **fields)
    except CloudlessError as error:
        return error.reason
    return ""


async def test_a_stolen_context_ends_with_all_that_it_made(c: RunningCoordinator) -> None:
    laptop, own_token = offline(c, "laptop"), await c.api_token((Role.VIEWER, "*"))
    rekeyed = await minted(c, laptop, "RenewUserCertificate")
    eve = await minted(c, rekeyed, name="eve")
    token, session = await c.api_token((Role.ADMIN, "*"), by=eve), await member(c, laptop, "mallory")
    of_session = (await c.call("CreateApiToken", session, bindings=[ADMIN])).bearer_token
    invitation = (await c.call("InvitePerson", laptop, name="trudy")).invitation
    join, used = await c.call("CreateToken", laptop), await c.call("CreateToken", laptop)
    await c.node("intruder", jwt=used.jwt)
    await c.call("SetPassword", laptop, password=PASSWORD)
    await c.call("IssueBucketKey", laptop, all_buckets=True)
    made_with = (CredentialUse(id_of(laptop), "user/admin", 1),)
    device = AccessDevice("phone", "user/admin", keys.generate(), namespaces=("*",), made_with=made_with)
    await c.store.propose(AddAccessDevice(device, "10.193.0.0/20"), actor="user/admin")

    listed = json.loads((await in_thread(c.admin_context, "user", "credentials", "-o", "json")).out)["items"]
    (shown,) = (each for each in listed if each["description"] == "laptop")
    assert (shown["id"], shown["kind"], shown["current"]) == (id_of(laptop), "certificate", False)
    assert 0 < shown["createdAtMs"] <= shown["usedAtMs"]
    planned = await in_thread(c.admin_context, "user", "revoke-credential", shown["id"], "--dry-run")
    assert "12 credentials would be revoked" in planned.out, planned
    assert await refusal(c, laptop) == ""

    async with c.channel(laptop) as channel:
        watch = control_pb2_grpc.WorkloadServiceStub(channel).WatchWorkloads(control_pb2.WatchWorkloadsRequest())
        assert (await watch.read()).synced
        done = await in_thread(c.admin_context, "user", "revoke-credential", shown["id"])
        assert (await failure_of(watch.read())).reason == "CredentialRevoked"
    assert "Remove any that is not yours: intruder" in done.err
    assert all(word in done.err for word in ("SSH keys", "release key", "recovery key", "secrets"))
    assert [await refusal(c, each) for each in (laptop, rekeyed, eve)] == ["CredentialRevoked"] * 3
    assert [await refusal(c, each) for each in (token, session, of_session)] == ["TokenUnknown"] * 3
    for name in ("admin", "mallory"):
        assert await refusal(c, "", "LogInWithPassword", name=name, password=PASSWORD) == "PasswordRefused"
    assert await refusal(c, "", "InspectLogin", invitation=invitation) == "InvitationRefused"
    assert c.state.tokens[join.token.id].revoked
    left = (await c.call("ListCredentials", all_users=True)).credentials
    assert sorted((each.kind, each.current) for each in left) == [("certificate", True), ("token", False)]
    assert await refusal(c, own_token) == ""

    request = make_csr(load_key_pem(laptop.key_pem), laptop.spiffe_id)
    assert await reissue(c.coordinator.rpc._backend, request, laptop.chain_pem.decode()) is None
    assert await refusal(c, c.admin, "PutUser", name="admin", bindings=[ADMIN], csr_der=request) == "KeyRevoked"
    with pytest.raises(Unauthenticated):  # a call that was authenticated just before the revocation
        await c.store.propose(
            CreateApiToken(ApiToken("late", "user/admin", made_with=made_with), 9), actor="user/admin"
        )


async def test_others_also_ends_certificates_that_the_fabric_never_saw(c: RunningCoordinator, clock: Ahead) -> None:
    unseen, ann = offline(c, "never used"), await c.user("ann", (Role.VIEWER, "*"))
    clock.by_ms += 2000
    new = offline(c, "new laptop")
    clock.by_ms += 2000
    await c.call("RevokeCredential", new, others=True, keep=[id_of(ann)])
    assert [await refusal(c, each) for each in (unseen, c.admin)] == ["CredentialRevoked"] * 2
    assert [await refusal(c, each) for each in (new, ann, offline(c, "later"))] == [""] * 3
    request = make_csr(load_key_pem(unseen.key_pem), unseen.spiffe_id)
    assert await reissue(c.coordinator.rpc._backend, request, unseen.chain_pem.decode()) is None


async def test_what_was_made_before_the_theft_can_stay(c: RunningCoordinator, clock: Ahead) -> None:
    laptop = offline(c, "laptop")
    await member(c, laptop, "grandma")
    clock.by_ms += 2000
    stolen_at_ms, thief = clock.now_ms(), await minted(c, laptop, name="eve")
    later = (await c.call("LogInWithPassword", "", name="grandma", password=PASSWORD)).result.bearer_token
    await c.call("RevokeCredential", ids=[id_of(laptop)], since_ms=stolen_at_ms)
    assert [await refusal(c, each) for each in (laptop, thief, later)] == ["CredentialRevoked", "CredentialRevoked", ""]


async def test_many_new_keys_do_not_hide_the_first(c: RunningCoordinator) -> None:
    laptop = offline(c, "laptop")
    first, *_ = [await minted(c, laptop, name="eve") for _ in range(KEYS_PER_USER_MAX + 1)]
    await c.call("RevokeCredential", ids=[id_of(laptop)])
    assert await refusal(c, first) == "CredentialRevoked"


async def test_a_user_manages_only_their_own(c: RunningCoordinator) -> None:
    ann, phone = await c.user("ann", (Role.VIEWER, "*")), await c.user("ann", (Role.VIEWER, "*"))
    script = await c.api_token((Role.VIEWER, "*"), by=ann)
    assert {each.owner for each in (await c.call("ListCredentials", ann)).credentials} == {"user/ann"}
    assert await refusal(c, ann, "ListCredentials", name="admin") == "Forbidden"
    assert await refusal(c, ann, "ListCredentials", all_users=True) == "Forbidden"
    assert await refusal(c, ann, "RevokeCredential", ids=[id_of(c.admin)]) == "CredentialNotFound"
    assert await refusal(c, ann, "RevokeCredential", others=True, name="admin") == "Forbidden"
    assert await refusal(c, script, "RevokeCredential", ids=[id_of(phone)]) == "Forbidden"
    assert await refusal(c, ann, "RevokeCredential") == "FieldRequired"
    await c.call("RevokeCredential", ann, ids=[id_of(phone)])
    assert [await refusal(c, each) for each in (phone, ann, script)] == ["CredentialRevoked", "", ""]


async def test_a_certificate_and_its_use_reach_the_log(c: RunningCoordinator) -> None:
    laptop = offline(c, "laptop")
    await c.call("WhoAmI", laptop)
    await UseRecorder(c.coordinator.rpc._backend).record()
    await c.call("RenewUserCertificate", laptop, csr_der=make_csr(load_key_pem(laptop.key_pem), laptop.spiffe_id))
    record = recorded(c.state, "user/admin", read_certificate(laptop.chain_pem).public_key_sha256)
    assert record is not None
    assert (record.description, record.used_at_ms > 0) == ("laptop", True)
