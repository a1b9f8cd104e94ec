"""A Compose project's `.env` reaches a node as plain variables and arguments."""

import pytest

from cloudless.agent.logs import masking
from cloudless.core.model import Assignment
from cloudless.manifest import Source, parse


def masked(service: str, text: str) -> str:
    parsed = parse([Source("compose.yaml", f"services:\n  db: {{image: 'postgres:17', {service}}}")], namespace="a")
    assert not parsed.problems
    (spec,) = (each.spec for each in parsed.documents if hasattr(each.spec, "containers"))
    return masking.masker(Assignment("db-1", spec=spec))(text)


@pytest.mark.parametrize(
    "service",
    [
        *(
            f"environment: {{{name}: hunter2}}"
            for name in ("POSTGRES_PASSWORD", "PGPASSWORD", "DB_PASS", "MYSQL_PWD", "API_KEY", "SECRET_KEY_BASE")
        ),
        "environment: {DATABASE_URL: 'postgres://app:hunter2@db/app'}",
        "environment: {DATABASE_URL: 'redis://:hunter%32@db'}",
        "environment: {CONNECTION: 'Host=db;Password=hunter2;Port=1'}",
        "command: redis-server --requirepass hunter2",
        "command: [serve, --admin-token=hunter2]",
        "entrypoint: [sh, -c, 'serve --password \"hunter2\"']",
    ],
)
def test_a_password_is_masked(service):
    assert masked(service, "login with hunter2 failed") == "login with [redacted] failed"


@pytest.mark.parametrize(
    ("service", "text"),
    [
        ("environment: {TZ: Europe/Berlin, MAX_TOKENS: '4096'}", "Europe/Berlin 4096"),
        ("environment: {PASSWORD_FILE: db-login, TLS_KEY: /certs/tls.key}", "db-login /certs/tls.key"),
        ("environment: {ALLOW_EMPTY_PASSWORD: 'true'}", "true"),
        ("environment: {DB_USER: immich, DB_PASSWORD: immich}", "immich starts"),
        ("environment: {POSTGRES_PASSWORD: postgres}", "postgres starts"),
        ("command: serve --no-password --verbose", "--verbose"),
    ],
)
def test_other_values_stay(service, text):
    assert masked(service, text) == text
