"""Identifies a CI job by an ID token of its CI system, and maps the token's claims to roles."""

import re
from collections.abc import Mapping
from dataclasses import dataclass
from fnmatch import fnmatchcase
from pathlib import Path
from typing import Final

import jwt

from cloudless.aio.clock import Clock
from cloudless.config.oidc import CI_ISSUERS, CiRule, OidcConfig, parse_ci_rule
from cloudless.coordinator.access.login import id_tokens
from cloudless.coordinator.access.login.provider import Provider, quoted
from cloudless.core.model import Role, RoleBinding
from cloudless.errors import FailedPrecondition, InvalidArgument, PermissionDenied, Unauthenticated

PREFIX: Final = "ci/"
TOKEN_LENGTH_MAX: Final = 16 * 1024


@dataclass(frozen=True, slots=True)
class Job:
    actor: str
    bindings: tuple[RoleBinding, ...]
    description: str


class CiJobs:
    """Identifies CI jobs by their ID tokens. The constructor raises InvalidArgument (BadSetting)."""

    def __init__(self, config: OidcConfig, clock: Clock) -> None:
        """Parses the CI rules and creates a provider for each issuer; refuses rules without an audience."""
        if config.ci_rules and not config.ci_audience:
            raise InvalidArgument(
                "oidc.ci_rules is set, but oidc.ci_audience is not",
                reason="BadSetting",
                remedy="set it to the host name at which CI jobs reach this fabric",
            )
        self._audience, self._clock = config.ci_audience, clock
        self._rules = {name: parse_ci_rule(text) for name, text in config.ci_rules.items()}
        self._providers: dict[str, Provider] = {}
        for issuer in {rule.issuer for rule in self._rules.values()}:
            ca_file = Path() if issuer in CI_ISSUERS.values() else config.ci_ca_file
            settings = OidcConfig(issuer=issuer, client_id=self._audience, ca_file=ca_file)
            self._providers[issuer] = Provider(settings, clock, ca_setting="oidc.ci_ca_file")

    async def identify(self, token: str) -> Job:
        """Validates a CI system's ID token and returns its job. Contacts only issuers that a rule names. Raises
        FailedPrecondition (LoginNotConfigured), and as `job_of`, `id_tokens.validate` and `Provider`."""
        remedy = "ask an administrator to add a rule to oidc.ci_rules"
        if not self._rules:
            raise FailedPrecondition("this coordinator trusts no CI system", reason="LoginNotConfigured", remedy=remedy)
        issuer = _claimed_issuer(token)
        if issuer not in self._providers:
            raise Unauthenticated(f"the issuer {quoted(issuer)} is not trusted", reason="IdTokenInvalid", remedy=remedy)

        def validated(keys: list[dict[str, object]]) -> dict[str, object]:
            """Validates the ID token against `keys` and returns its claims."""
            now_ms = self._clock.now_ms()
            return id_tokens.validate(
                token, keys, issuer=issuer, client_id=self._audience, nonce="", now_ms=now_ms, any_party=True
            )

        return job_of(await id_tokens.with_keys_of(self._providers[issuer], validated), self._rules)


def job_of(claims: Mapping[str, object], rules: Mapping[str, CiRule]) -> Job:
    """Returns a job with the roles of all matching rules and the first of their names. Raises PermissionDenied
    (NoCiRule)."""
    rules = {name: rule for name, rule in rules.items() if rule.issuer == claims["iss"]}
    matching = sorted(
        name for name, rule in rules.items() if all(_matches(claims.get(key), rule.claims[key]) for key in rule.claims)
    )
    if not matching:  # anyone may get this far, so the rules' values stay hidden
        compared = sorted({key for rule in rules.values() for key in rule.claims})
        raise PermissionDenied(
            f"no rule matches this job, which has {', '.join(f'{key}={quoted(claims.get(key))}' for key in compared)}",
            reason="NoCiRule",
            remedy="ask an administrator to compare these claims with oidc.ci_rules",
        )
    roles = sorted({pair for name in matching for pair in rules[name].roles})
    run = "".join(f", {key} {quoted(claims[key])[:22]}" for key in ("run_id", "job_id") if key in claims)
    bindings = tuple(RoleBinding(Role(role), namespace) for role, namespace in roles)
    return Job(PREFIX + matching[0], bindings, f"CI job {quoted(claims['sub'])}{run}")


def _matches(claim: object, patterns: list[str]) -> bool:
    """Returns whether the claim matches a pattern. Only `*` is special: an actor may be named `dependabot[bot]`."""
    if not isinstance(claim, str | int):
        return False
    text = str(claim).lower() if isinstance(claim, bool) else str(claim)
    return any(fnmatchcase(text, re.sub(r"[\[?]", r"[\g<0>]", pattern)) for pattern in patterns)


def _claimed_issuer(token: str) -> str:
    """Returns the JWT's issuer without verifying it, and raises Unauthenticated if it is malformed."""
    try:
        if len(token) <= TOKEN_LENGTH_MAX:
            return str(jwt.decode(token, options={"verify_signature": False}).get("iss"))
    except jwt.PyJWTError, ValueError, RecursionError:
        pass
    raise Unauthenticated(
        f"the job's token is not a JWT of at most {TOKEN_LENGTH_MAX} characters",
        reason="IdTokenInvalid",
        remedy="pass an OIDC ID token, not an access token such as GITHUB_TOKEN or CI_JOB_TOKEN",
    )
