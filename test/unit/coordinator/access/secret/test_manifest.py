"""Manifests of secrets: read as Kubernetes writes them, and never quoted."""

from __future__ import annotations

import base64

import pytest

from cloudless.core.secret import REGISTRY
from cloudless.manifest import Source, parse
from cloudless.resources.secret.manifest import SecretManifest

FRAME = f"""\
apiVersion: cloudless.dev/v1
kind: Secret
metadata: {{name: regcred}}
type: {REGISTRY}
"""
PLAIN = FRAME.replace(REGISTRY, "Opaque")
GOOD = FRAME + "stringData: {server: ghcr.io, username: bot, password: hunter2}\n"
CONFIG = b'{"auths": {"ghcr.io": {"auth": "Ym90OmI="}}}'


def read(text: str) -> SecretManifest:
    parsed = parse([Source("s.yaml", text)], namespace="team")
    assert parsed.problems == ()
    [secret] = parsed.secrets
    return secret


def test_text_and_base64() -> None:
    secret = read(GOOD)
    assert (secret.key, secret.type) == (("team", "regcred"), REGISTRY)
    assert secret.data == {"server": b"ghcr.io", "username": b"bot", "password": b"hunter2"}
    assert "hunter2" not in repr(secret)
    encoded = base64.b64encode(CONFIG).decode()
    assert read(f"{FRAME}data: {{.dockerconfigjson: {encoded}}}\n").data == {".dockerconfigjson": CONFIG}
    wrapped = "".join(f"    {line}\n" for line in base64.encodebytes(CONFIG * 3).decode().splitlines())
    assert read(f"{FRAME.replace(REGISTRY, 'Opaque')}data:\n  key: |\n{wrapped}").data == {"key": CONFIG * 3}
    both = read(GOOD + "data: {server: ZG9ja2VyLmlv, password: eA==}\n")
    assert both.data["server"] == b"ghcr.io", "stringData takes precedence"


@pytest.mark.parametrize(
    ("text", "problem"),
    [
        (FRAME + "stringData: {password: 12345678}\n", "s.yaml:5: stringData.password: expected text;"),
        (PLAIN + "stringData:\n  password: !hunter2 x\n", "s.yaml:6: text that begins with ! has to be in quotes"),
        (PLAIN + "stringData:\n  password: *hunter2\n", "s.yaml:6: text that begins with * has to be in quotes"),
        (FRAME + "data: {password: hunter2 hunter2}\n", "s.yaml:5: data.password: this is not base64;"),
        (FRAME + "data: [hunter2]\n", "s.yaml:5: data: expected a mapping;"),
        (FRAME + "stringData: {server: ghcr.io, password: hunter2}\n", "s.yaml:5: stringData: the data in password,"),
        (FRAME + "stringdata: {password: hunter2}\n", "s.yaml:5: stringdata: unknown field 'stringdata'; did you mean"),
        (GOOD.replace("bot,", '"b\\no",'), "s.yaml:5: stringData.username: it has a line break"),
        (GOOD.replace(REGISTRY, "Odd"), "s.yaml:4: type: the type 'Odd' is not supported by this version;"),
        (GOOD.replace("regcred", "Reg cred"), "s.yaml:3: metadata.name: 'Reg cred' is not a valid name;"),
        (FRAME, "s.yaml:1: data: there is no data;"),
        (f"{GOOD}---\n{GOOD}", "s.yaml:7: metadata.name: secret/regcred is already defined in s.yaml:1;"),
    ],
)
def test_problems_give_the_position_and_never_the_value(text: str, problem: str) -> None:
    [found] = parse([Source("s.yaml", text)]).problems
    assert str(found).startswith(problem)
    assert "hunter2" not in str(found)
    assert "12345678" not in str(found)


def test_audiences_immutability_and_expiry() -> None:
    secret = read(GOOD + "audiences: [billing]\nimmutable: true\nexpiresAt: 2030-01-01T01:00:00+01:00\n")
    assert (secret.audiences, secret.immutable, secret.expires_at_ms) == (("billing",), True, 1_893_456_000_000)


@pytest.mark.parametrize(
    ("line", "message"),
    [
        ("audiences: billing", "expected a list of names"),
        ("audiences: [[billing]]", "expected a list of names"),
        ("audiences: ['bill*']", "is not a valid audience"),
        ("immutable: 'true'", "expected true or false"),
        ("expiresAt: 2030-01-01T00:00:00", "expected a time with its offset"),
        ("expiresAt: {}", "expected a time with its offset"),
    ],
)
def test_a_restriction_that_cannot_be_read_is_a_problem(line: str, message: str) -> None:
    [problem] = parse([Source("s.yaml", f"{GOOD}{line}\n")], namespace="team").problems
    assert (problem.line, problem.path) == (6, line.partition(":")[0])
    assert message in problem.message
