"""Versions, audiences and access tokens of secrets, through the API and cloudlessctl of in-process coordinators."""

from __future__ import annotations

import asyncio
import contextlib
import dataclasses
import json
import os
import sys
from collections import Counter

import grpc
import jwt

from cloudless import contexts
from cloudless.aio.clock import SystemClock
from cloudless.api.v1 import secret_pb2 as pb
from cloudless.api.v1.secret_pb2_grpc import SecretServiceStub
from cloudless.identity.channel import CONSISTENCY_METADATA, REQUEST_ID_METADATA, error_from_rpc
from cloudless.testing.coordinator import failure_of, running_coordinator, running_coordinators
from cloudless.testing.ctl import in_thread
from cloudless.testing.waiting import eventually

PASSWORD = b"hunter2 hunter2"
HOUR_MS = 3_600_000


class Clock(SystemClock):
    ahead_ms = 0

    def now_ms(self) -> int:
        return super().now_ms() + self.ahead_ms


def bearer(token):
    return (("authorization", f"Bearer {token}"),)


def token_id(token):
    return jwt.decode(token, options={"verify_signature": False})["jti"]


def anonymous(coordinator):
    return contexts.load(coordinator.admin_context).get().anonymous_credentials()


@dataclasses.dataclass
class Api:
    admin: SecretServiceStub
    stranger: SecretServiceStub  # has no certificate

    async def put(self, *audiences, name="db", password=PASSWORD, **fields):
        data = {"password": password}
        request = pb.PutSecretRequest(metadata={"name": name}, type="Opaque", data=data, audiences=audiences, **fields)
        return await self.admin.PutSecret(request)

    async def token(self, audience="billing", *, name="db", metadata=(), **fields):
        request = pb.GenerateAccessTokenRequest(name=name, audience=audience, **fields)
        return await self.admin.GenerateAccessToken(request, metadata=metadata)

    async def read(self, token, *, name="db", metadata=(), **fields):
        request = pb.GetSecretValueRequest(name=name, **fields)
        return (await self.stranger.GetSecretValue(request, metadata=(*bearer(token), *metadata))).data["password"]


@contextlib.asynccontextmanager
async def api_of(coordinator):
    async with coordinator.channel() as admin, coordinator.channel(anonymous(coordinator)) as stranger:
        yield Api(SecretServiceStub(admin), SecretServiceStub(stranger))


async def reason(call):
    return (await failure_of(call)).reason


async def test_bad_tokens_are_refused_and_audited(tmp_path):
    clock, refused = Clock(), []

    async def refuse(token, **fields):
        refused.append(await reason(api.read(token, **fields)))
        return refused[-1]

    async with running_coordinator(tmp_path, clock=clock) as c, api_of(c) as api:
        await api.put("billing", "reports")
        await api.put("billing", name="other")
        good = (await api.token()).token
        assert await api.read(good) == PASSWORD
        claims = jwt.decode(good, options={"verify_signature": False})
        assert (claims["sub"], round((claims["exp"] - claims["iat"]) / 60)) == ("default/db", 60)

        assert await reason(api.token("shop")) == "TokenWrongAudience"
        assert await reason(api.token(ttl_ms=24 * HOUR_MS + 1)) == "BadTtl"
        assert await refuse(good, audience="reports") == "TokenWrongAudience"
        assert await refuse(good, name="other") == "TokenWrongSecret"
        assert await refuse(good, namespace="team") == "TokenWrongSecret"
        reports = (await api.token("reports")).token
        await api.admin.UpdateSecret(pb.UpdateSecretRequest(name="db", remove_audiences=["reports"]))
        assert await refuse(reports) == "TokenWrongAudience"

        once = (await api.token(max_uses=1)).token
        await api.stranger.ValidateAccessToken(pb.ValidateAccessTokenRequest(name="db"), metadata=bearer(once))
        assert await reason(api.read(once, key="pasword")) == "SecretKeyMissing"
        assert await api.read(once) == PASSWORD
        assert await refuse(once) == "TokenUsedUp"

        revoked = await api.token()
        await api.admin.RevokeAccessToken(pb.RevokeAccessTokenRequest(name="db", token_id=revoked.record.id))
        assert await refuse(revoked.token) == "TokenRevoked"

        header, _, signature = good.split(".")
        payload = jwt.encode(claims | {"sub": "default/other"}, "k" * 32).split(".")[1]
        assert await refuse(f"{header}.{payload}.{signature}", name="other") == "TokenAltered"
        # The last character of a signature has two bits that base64 ignores.
        assert await refuse(good[:-1] + chr(ord(good[-1]) + 1)) == "TokenAltered"
        assert await refuse(jwt.encode(claims, None, algorithm="none")) == "TokenMalformed"
        assert await refuse(await c.token(node_pattern="n1")) == "TokenMalformed"

        brief = (await api.token(ttl_ms=10 * 60_000)).token
        assert await api.read(brief) == PASSWORD
        clock.ahead_ms = 10 * 60_000
        assert await refuse(brief) == "TokenExpired"

        await api.admin.DeleteSecret(pb.DeleteSecretRequest(name="db"))
        assert await refuse(good) == "TokenUnknown"
        await api.put("billing")
        assert await refuse(good) == "TokenUnknown"

        # A token is good for nothing else, and no certificate reads a value.
        named = pb.GetSecretRequest(name="db")
        assert await reason(api.stranger.GetSecret(named, metadata=bearer(good))) == "NotForThisCaller"
        assert await reason(api.admin.GetSecretValue(pb.GetSecretValueRequest(name="db"))) == "NotForThisCaller"
        assert PASSWORD not in (await api.admin.GetSecret(named)).SerializeToString()

        async def reads():
            log = (await in_thread(c.admin_context, "audit", "list", "-A", "-o", "json")).out
            return log, [each for each in json.loads(log)["items"] if each["action"] == "GetSecretValue"]

        # Repeated denials and reads are counted in one record, which may come later.
        log, records = await eventually(
            reads,
            lambda found: {each["reason"] for each in found[1] if each["outcome"] == "denied"} >= set(refused),
            poll_s=0.1,
        )
        by_reason = {each["reason"]: each for each in records}
        assert by_reason["TokenRevoked"]["tokenId"] == revoked.record.id
        assert {each["tokenId"] for each in records if each["outcome"] == "ok"} >= {token_id(good), token_id(once)}
        assert by_reason["TokenExpired"]["tokenId"] == token_id(brief)
        assert PASSWORD.decode() not in log
        assert signature not in log


async def test_a_single_use_token_is_honoured_once_and_a_revocation_holds_everywhere(tmp_path):
    async def outcome(api, token, metadata):
        try:
            return await api.read(token, metadata=metadata)
        except grpc.aio.AioRpcError as error:
            return error_from_rpc(error).reason

    async with running_coordinators(tmp_path, 3) as cluster, contextlib.AsyncExitStack() as stack:
        members = list(cluster.members.values())
        clients = [await stack.enter_async_context(api_of(members[number % 3])) for number in range(50)]
        await clients[0].put("billing")
        unlimited = (await clients[1].token()).token
        assert set(await asyncio.gather(*(client.read(unlimited) for client in clients))) == {PASSWORD}
        for metadata in ((), ((REQUEST_ID_METADATA, "the-same-for-all"),)):
            token = (await clients[1].token(max_uses=1)).token
            outcomes = await asyncio.gather(*(outcome(client, token, metadata) for client in clients))
            assert Counter(outcomes) == {PASSWORD: 1, "TokenUsedUp": 49}

        follower = next(number for number, member in enumerate(members) if not member.store.leading)
        largest = os.urandom(2**20)
        await clients[follower].put("billing", password=largest)
        assert [await client.read(unlimited) == largest for client in clients[:3]] == [True] * 3
        assert await reason(clients[0].put(password=largest + b"x")) == "InvalidSpec"

        await clients[0].admin.RevokeAccessToken(pb.RevokeAccessTokenRequest(name="db", all=True))
        stale = ((CONSISTENCY_METADATA, "stale"),)
        assert [await outcome(client, unlimited, stale) for client in clients[:3]] == ["TokenRevoked"] * 3


async def test_nobody_gains_access_to_values_that_they_do_not_know(tmp_path):
    clock = Clock()
    async with running_coordinator(tmp_path, clock=clock) as c, api_of(c) as api:

        def update(**fields):
            return api.admin.UpdateSecret(pb.UpdateSecretRequest(name="db", **fields))

        await api.put()
        assert await reason(api.token()) == "TokenWrongAudience"
        assert await reason(update(add_audiences=["billing"])) == "ValuesRequired"
        assert await reason(update(add_audiences=["billing"], set_data={"host": b"mine"})) == "ValuesRequired"
        assert await reason(update(data={"a": b"1"}, remove_keys=["b"])) == "InvalidSpec"
        assert await reason(api.put("*")) == "InvalidSpec"
        await update(add_audiences=["billing"], data={"password": b"dummy"})
        token = (await api.token()).token
        assert await api.read(token) == b"dummy"
        assert await reason(update(remove_audiences=["billing"])) == "ValuesRequired"
        assert await reason(update(remove_audiences=["billing"], remove_keys=["host"])) == "ValuesRequired"
        restored = (await api.admin.RollbackSecret(pb.RollbackSecretRequest(name="db"))).secret
        assert (restored.version, restored.restored_version, list(restored.audiences)) == (3, 1, [])
        assert await reason(api.read(token)) == "TokenWrongAudience"

        await api.put("billing", expires_at_ms=clock.now_ms() + HOUR_MS // 4)
        assert await api.read(token) == PASSWORD
        clock.ahead_ms = HOUR_MS // 4
        assert await reason(api.read(token)) == "SecretExpired"
        assert await reason(api.token()) == "SecretExpired"
        assert await reason(update(expires_at_ms=0)) == "SecretExpired"
        await api.put("billing")
        assert await api.read(token) == PASSWORD


async def test_repeated_requests_get_their_first_answer(tmp_path):
    async with running_coordinator(tmp_path) as c, api_of(c) as api:
        create = pb.CreateSecretRequest(metadata={"name": "db"}, data={"password": b"one"}, audiences=["billing"])
        for _ in range(2):
            await api.admin.CreateSecret(create, metadata=((REQUEST_ID_METADATA, "create"),))
        assert await reason(api.admin.CreateSecret(create)) == "SecretExists"
        await api.put("billing")
        for _ in range(2):
            request = pb.RollbackSecretRequest(name="db")
            answer = await api.admin.RollbackSecret(request, metadata=((REQUEST_ID_METADATA, "rollback"),))
            assert answer.secret.version == 3
        assert len({(await api.token(metadata=((REQUEST_ID_METADATA, "token"),))).token for _ in range(2)}) == 1


MANIFEST = """
apiVersion: {version}
kind: Secret
metadata: {{name: {name}}}
stringData: {{password: {password}}}
immutable: true
"""


async def test_secret_token_cli_commands(tmp_path):
    async with running_coordinator(tmp_path, listen__http="127.0.0.1:0") as c:

        async def ctl(line, *, stdin="", fails=False):
            outcome = await in_thread(c.admin_context, *line.split(), stdin=stdin)
            assert bool(outcome.code) is fails, outcome
            return outcome.err if fails else outcome.out

        token_file, get = tmp_path / "token", f"secret get db --key password --token-file {tmp_path / 'token'}"
        await ctl("secret create generic db --from-file password=- --audience billing", stdin="first")
        token_file.write_text(await ctl("secret token db --audience billing --ttl 1h --max-uses 1"))
        assert await ctl(get) == "first"
        assert "used up" in await ctl(get, fails=True)
        assert "only with an access token" in await ctl("secret get db --key password", fails=True)

        await ctl("secret create generic db --from-file password=- --audience billing --expires 2d", stdin="second\n")
        issued = json.loads(await ctl("secret token db --audience billing -o json"))
        token_file.write_text(issued["token"])
        (tmp_path / "ca.pem").write_bytes(c.admin.bundle_pem)
        alone = await asyncio.create_subprocess_exec(
            os.path.join(os.path.dirname(sys.executable), "cloudlessctl"),
            *get.split(),
            env={
                "HOME": str(tmp_path / "nobody"),
                "CLOUDLESS_API": c.api_address,
                "CLOUDLESS_CA_FILE": str(tmp_path / "ca.pem"),
                "CLOUDLESS_TRUST_DOMAIN": c.trust_domain,
            },
            stdout=asyncio.subprocess.PIPE,
        )
        assert (await alone.communicate())[0] == b"second\n"
        async with c.http() as http:
            answer = await http.get("/v1/secrets/db/value?key=password", headers=dict(bearer(issued["token"])))
            assert (await answer.json())["data"] == {"password": "c2Vjb25kCg=="}

        assert "restores version 1" in await ctl("secret rollback db")
        assert await ctl(get) == "first"
        assert [line.split()[0] for line in (await ctl("secret history db")).splitlines()] == ["VERSION", "1", "2", "3"]
        await ctl(f"secret revoke db {issued['id']}")
        assert [line.split()[2] for line in (await ctl("secret tokens db")).splitlines()[1:]] == ["UsedUp", "Revoked"]
        await ctl("secret update db --label team=a --expires 2999-01-01T01:00:00+01:00 --immutable")
        shown = json.loads(await ctl("get secret db -o json"))["items"][0]
        assert shown["metadata"]["labels"] == {"team": "a"}
        assert (shown["audiences"], shown["immutable"], shown["expiresAt"]) == (
            ["billing"],
            True,
            "2999-01-01T00:00:00Z",
        )
        assert "billing" in await ctl("describe secret db")
        assert "is immutable" in await ctl("secret rollback db", fails=True)

        for name, version in (("native", "cloudless.dev/v1"), ("kubernetes", "v1")):
            first, second = (MANIFEST.format(version=version, name=name, password=word) for word in ("a", "b"))
            await ctl("apply -f -", stdin=first)
            assert "unchanged" in await ctl("apply -f -", stdin=first)
            assert "is immutable" in await ctl("apply -f - --dry-run=server", stdin=second, fails=True)
            assert "is immutable" in await ctl("apply -f -", stdin=second, fails=True)
