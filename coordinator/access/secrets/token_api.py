"""Serves the RPCs of SecretService that issue and revoke access tokens, and return values to their bearers."""

from collections.abc import Mapping
from typing import Final

from cloudless.api.v1 import secret_pb2 as pb
from cloudless.api.v1.convert import to_proto
from cloudless.coordinator.access.secrets import access_tokens
from cloudless.coordinator.access.secrets.access_tokens import CreateAccessToken, RevokeAccessTokens, UseAccessToken
from cloudless.coordinator.access.secrets.encryption import Envelope
from cloudless.coordinator.access.secrets.token_signing import CALLER_KIND, AccessTokenSigner, Claims
from cloudless.coordinator.access.secrets.value_cache import ValueCache
from cloudless.coordinator.core.table import Key
from cloudless.coordinator.rpc.access import Named, Rule, in_namespace, namespace_or_default, operate
from cloudless.coordinator.rpc.backend import Backend, derived_id, refuse_violations, required
from cloudless.coordinator.rpc.bearer import Verifier
from cloudless.coordinator.rpc.call import Principal, current, note_for_audit
from cloudless.coordinator.rpc.method import READ, WRITE, Audit, Method, Servicer
from cloudless.core.rules.secret import audience_violations
from cloudless.core.secret import AccessToken, SecretRecord
from cloudless.core.syntax.labels import NAME_LENGTH_MAX, is_dns_label, is_dns_name
from cloudless.errors import Conflict, InvalidArgument, NotFound, PermissionDenied
from cloudless.identity.channel import CONSISTENCY_METADATA, STALE

TTL_MS_MIN: Final = 1_000
TTL_MS_DEFAULT: Final = 3_600_000
TTL_MS_MAX: Final = 24 * 3_600_000
_BEARER: Final = Rule(frozenset({CALLER_KIND}))


class AccessTokens:
    def __init__(self, backend: Backend) -> None:
        self._backend = backend
        self._cache = ValueCache(Envelope.of(backend.keyring))
        self._signer = _signer(backend)

    async def GenerateAccessToken(
        self, request: pb.GenerateAccessTokenRequest, context: object
    ) -> pb.GenerateAccessTokenResponse:
        """Records an access token for the secret and audience, and returns it signed."""
        namespace, name = key = _key(request)
        audience, ttl_ms = required(request.audience, "audience"), request.ttl_ms or TTL_MS_DEFAULT
        refuse_violations(audience_violations((audience,), "audience"))
        if not TTL_MS_MIN <= ttl_ms <= TTL_MS_MAX:
            raise InvalidArgument("an access token lives from 1s to 24h", reason="BadTtl", remedy="change its TTL")
        if request.max_uses < 0:
            raise InvalidArgument("the use limit cannot be negative", reason="BadMaxUses", remedy="0 means no limit")
        self._signer.key()  # fail before recording a token that could not be signed
        token_id = derived_id("sat", length=20)
        note_for_audit(detail=f"token {token_id} for audience {audience}")
        expires_at_ms, caller = self._backend.clock.now_ms() + ttl_ms, current().caller
        if caller.token_id:  # a token cannot issue one that outlives it
            expires_at_ms = min(expires_at_ms, caller.certificate_expires_at_ms)
        token = AccessToken(token_id, audience, expires_at_ms, request.max_uses)
        await self._backend.write(CreateAccessToken(namespace, name, token))
        stored = access_tokens.find(self._backend.state, key, token_id)
        if stored is None or (stored.audience, stored.max_uses) != (audience, request.max_uses):
            raise Conflict(
                "the request id was used before, or the token is already gone",
                reason="RequestIdReused",
                remedy="send a new request",
            )
        return pb.GenerateAccessTokenResponse(
            token=self._signer.sign(stored, namespace=namespace, secret=name), record=_to_proto(stored)
        )

    async def ListAccessTokens(
        self, request: pb.ListAccessTokensRequest, context: object
    ) -> pb.ListAccessTokensResponse:
        """Returns the records of the secret's unexpired tokens, including revoked ones, oldest first."""
        key, state, now_ms = _key(request), self._backend.state, self._backend.clock.now_ms()
        if key not in state.table(SecretRecord):
            raise NotFound(f"secret {key[0]}/{key[1]} does not exist", reason="SecretMissing")
        tokens = sorted(access_tokens.tokens_of(state, key), key=lambda token: token.created_at_ms)
        return pb.ListAccessTokensResponse(
            tokens=[_to_proto(token) for token in tokens if token.expires_at_ms > now_ms]
        )

    async def RevokeAccessToken(
        self, request: pb.RevokeAccessTokenRequest, context: object
    ) -> pb.RevokeAccessTokenResponse:
        if bool(request.token_id) == request.all:
            raise InvalidArgument("exactly one of token_id and all is required", reason="FieldRequired")
        if request.token_id and not is_dns_label(request.token_id):  # a whole token must not reach the log
            raise InvalidArgument(
                "this is not the id of a token", reason="BadTokenId", remedy="`cloudlessctl secret tokens` lists them"
            )
        result = await self._backend.write(RevokeAccessTokens(*_key(request), request.token_id))
        return pb.RevokeAccessTokenResponse(changed=result.changed)

    async def ValidateAccessToken(
        self, request: pb.ValidateAccessTokenRequest, context: object
    ) -> pb.ValidateAccessTokenResponse:
        """Checks the bearer's access token and returns its record, without counting a use."""
        token, _ = self._check(await self._bearer(request))
        return pb.ValidateAccessTokenResponse(record=_to_proto(token))

    async def GetSecretValue(self, request: pb.GetSecretValueRequest, context: object) -> pb.GetSecretValueResponse:
        """Returns the secret's values to a token's bearer, and counts a use if the token has a limit."""
        caller = await self._bearer(request)
        token, record = self._check(caller)
        data = self._values(record, request.key)  # first, so that a misspelt key costs no use
        if token.max_uses:
            # Do not use the caller's request id: a replay would be deduplicated, and get the values without being
            # counted.
            use = UseAccessToken(caller.claims.namespace, caller.claims.secret, token.id)
            await self._backend.store.propose(use, actor=caller.actor)
        return pb.GetSecretValueResponse(data=data, version=record.secret.version)

    async def _bearer(self, request: pb.GetSecretValueRequest | pb.ValidateAccessTokenRequest) -> Principal:
        """Returns the caller if its token covers the request. Raises PermissionDenied."""
        call = current()
        claims: Claims = call.caller.claims
        if required(request.name, "name") != claims.secret or request.namespace not in ("", claims.namespace):
            raise PermissionDenied(
                f"the access token is for secret {claims.namespace}/{claims.secret}", reason="TokenWrongSecret"
            )
        if request.audience not in ("", claims.audience):
            raise PermissionDenied(f"the access token is for audience {claims.audience}", reason="TokenWrongAudience")
        if call.metadata.get(CONSISTENCY_METADATA) == STALE:  # a stale state may lack the revocation
            await self._backend.store.read_barrier()
        return call.caller

    def _check(self, caller: Principal) -> tuple[AccessToken, SecretRecord]:
        """Returns the records of the caller's token and its secret. Raises unless the token may read it now."""
        claims: Claims = caller.claims
        key, now_ms = (claims.namespace, claims.secret), self._backend.clock.now_ms()
        token, record = access_tokens.check(self._backend.state, key, caller.token_id, now_ms=now_ms)
        # Ids derive from request ids, so a later token may reuse the id of a deleted one.
        if (token.audience, token.expires_at_ms) != (claims.audience, claims.expires_at_ms):
            raise access_tokens.unknown()
        return token, record

    def _values(self, record: SecretRecord, key: str) -> Mapping[str, bytes]:
        """Returns the decrypted values: all of them, or only that of `key`. Raises NotFound for an unknown key."""
        data = self._cache.open(record)
        if not key:
            return data
        if key not in data:
            raise NotFound(
                f"secret {record.secret.metadata.name} has no key {key[:NAME_LENGTH_MAX]!r}",
                reason="SecretKeyMissing",
                remedy=f"its keys: {', '.join(sorted(data))[:400] or 'none'}",
            )
        return {key: data[key]}


def _key(request: Named) -> Key:
    """Returns the validated (namespace, name) of the request's secret."""
    namespace, name = namespace_or_default(request.namespace), required(request.name, "name")
    if not (is_dns_label(namespace) and is_dns_name(name)):
        raise InvalidArgument("the name or the namespace of the secret is not valid", reason="BadName")
    return namespace, name


def _to_proto(token: AccessToken) -> pb.AccessToken:
    return to_proto(token, pb.AccessToken)


def _signer(backend: Backend) -> AccessTokenSigner:
    return AccessTokenSigner(backend.keyring.derive, trust_domain=backend.trust_domain, clock=backend.clock)


def _verifier(backend: Backend) -> Verifier:
    signer = _signer(backend)
    return Verifier(signer.prefix, signer.verify)


SERVICER: Final = Servicer(
    pb.DESCRIPTOR.services_by_name["SecretService"],
    AccessTokens,
    (
        Method("GenerateAccessToken", operate(in_namespace), WRITE, "POST /v1/secrets/{name}/tokens"),
        Method("ListAccessTokens", operate(in_namespace), READ, "GET /v1/secrets/{name}/tokens"),
        Method("RevokeAccessToken", operate(in_namespace), WRITE, "POST /v1/secrets/{name}/tokens:revoke"),
        Method("ValidateAccessToken", _BEARER, READ, "GET /v1/secrets/{name}/access", audit=Audit.CALLS),
        Method("GetSecretValue", _BEARER, READ, "GET /v1/secrets/{name}/value", audit=Audit.SECRET, at_most_once=True),
    ),
    verifier=_verifier,
)
