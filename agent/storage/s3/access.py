"""Caches access keys, buckets and CORS rules, and keeps unauthenticated clients from loading the coordinators.

A cached entry grants nothing: a coordinator checks the key and the bucket again in every call.
"""

import asyncio
from collections.abc import Awaitable, Callable, Hashable, Sequence
from dataclasses import dataclass
from typing import Final

from cachetools import TTLCache

from cloudless.agent.storage.chunks.writer import WriteTarget
from cloudless.agent.storage.interfaces import Coordinators
from cloudless.agent.storage.s3.errors import S3Error, translate
from cloudless.api.v1 import s3_gateway_pb2 as pb
from cloudless.api.v1.bucket_pb2 import Bucket, CorsRule
from cloudless.backups.repository.cipher import ChunkCipher
from cloudless.core.storage.bucket_access import UNSIGNED_KEYS, is_internal
from cloudless.core.token_bucket import TokenBucket
from cloudless.errors import CloudlessError
from cloudless.resources.bucket.public import not_public

KEY_TTL_S: Final = 300.0
BUCKET_TTL_S: Final = 10.0  # a write may use the previous replication factor for this long
UNKNOWN_TTL_S: Final = 5.0
NOT_PUBLIC_TTL_S: Final = 1.0
ENTRIES_MAX: Final = 4096
# The rate limit for lookups that find nothing: (burst, per second).
MISSES_PER_CLIENT: Final = (20, 2.0)
MISSES_IN_ALL: Final = (200, 50.0)


def _allowance(burst: int, per_s: float) -> TokenBucket:
    """Creates a rate limiter for lookups."""
    return TokenBucket(burst=burst, rate=per_s)


@dataclass(frozen=True, slots=True)
class OpenBucket:
    """Represents a bucket, opened with one access key."""

    record: Bucket
    access: pb.BucketAccess
    target: WriteTarget


class AccessCache:
    def __init__(self, coordinators: Coordinators, clock: Callable[[], float]) -> None:
        """`clock` is monotonic, in seconds."""
        self._coordinators, self._clock = coordinators, clock
        self._keys = TTLCache[Hashable, pb.ResolveAccessKeyResponse](ENTRIES_MAX, KEY_TTL_S, clock)
        # Valid keys, which a flood cannot lock out.
        self._seen_keys = TTLCache[Hashable, bool](ENTRIES_MAX, 24 * 3600, clock)
        self._unknown_keys = TTLCache[Hashable, S3Error](ENTRIES_MAX, UNKNOWN_TTL_S, clock)
        self._buckets = TTLCache[Hashable, OpenBucket](ENTRIES_MAX, BUCKET_TTL_S, clock)
        self._cors = TTLCache[Hashable, Sequence[CorsRule]](ENTRIES_MAX, UNKNOWN_TTL_S, clock)
        self._seen_public = TTLCache[Hashable, bool](ENTRIES_MAX, 24 * 3600, clock)
        self._not_public = TTLCache[Hashable, S3Error](ENTRIES_MAX, NOT_PUBLIC_TTL_S, clock)
        self._clients = TTLCache[Hashable, TokenBucket](ENTRIES_MAX, 60, clock)
        self._all_clients = _allowance(*MISSES_IN_ALL)
        self._lookups: dict[tuple[str, str], asyncio.Event] = {}

    async def key(self, key_id: str, client: str) -> pb.ResolveAccessKeyResponse:
        """Resolves an access key, cached, for the client at address `client`. Raises S3Error or CloudlessError."""

        async def fetch() -> bool:
            """Resolves the key and caches the result or the refusal. Returns whether the key is valid."""
            request = pb.ResolveAccessKeyRequest(access_key_id=key_id)
            try:
                self._keys[key_id] = await self._coordinators.call("S3GatewayService/ResolveAccessKey", request)
            except CloudlessError as error:
                if error.reason not in ("InvalidAccessKeyId", "AccessDenied"):
                    raise
                self._seen_keys.pop(key_id, None)
                self._unknown_keys[key_id] = S3Error(error.reason, str(error))
                return False
            self._seen_keys[key_id] = True
            return True

        while (key := self._keys.get(key_id)) is None:
            if refusal := self._unknown_keys.get(key_id):
                raise S3Error(refusal.code, refusal.message)
            await self._look_up(("key", key_id), None if self._seen_keys.get(key_id) else client, fetch)
        return key

    async def cors_rules(self, bucket: str, client: str) -> Sequence[CorsRule]:
        """Returns the bucket's CORS rules from the cache, or fetches them on behalf of the client."""

        async def fetch() -> bool:
            """Caches the bucket's CORS rules, and returns whether it has any."""
            response = await self._coordinators.call(
                "S3GatewayService/GetCorsRules", pb.GetCorsRulesRequest(bucket=bucket)
            )
            self._cors[bucket] = response.rules
            return bool(response.rules)

        while (rules := self._cors.get(bucket)) is None:
            await self._look_up(("cors", bucket), client, fetch)
        return rules

    async def bucket(self, *, key_id: str, name: str, fresh: bool) -> OpenBucket:
        """Opens a bucket with an access key, from the cache unless `fresh` is set."""
        if not fresh and (opened := self._buckets.get((key_id, name))):
            return opened
        self._buckets.pop((key_id, name), None)
        access = pb.BucketAccess(access_key_id=key_id, bucket=name)
        response = await self._coordinators.call("S3GatewayService/OpenBucket", pb.OpenBucketRequest(access=access))
        access.bucket_uid = response.bucket.uid
        factor = response.bucket.spec.replication_factor
        target = WriteTarget(ChunkCipher(response.data_key), factor, is_local=factor == 1 and is_internal(name))
        opened = OpenBucket(response.bucket, access, target)
        self._buckets[key_id, name] = opened
        return opened

    async def public_bucket(self, *, key_id: str, name: str, client: str) -> OpenBucket:
        """Opens a bucket for an unsigned request. Raises S3Error or CloudlessError."""
        entry = (key_id, name)

        async def fetch() -> bool:
            """Opens the bucket and caches the result or the refusal. Returns whether it is public."""
            try:
                await self.bucket(key_id=key_id, name=name, fresh=True)
            except CloudlessError as error:
                if error.reason not in ("NoSuchBucket", "AccessDenied", "InvalidAccessKeyId"):
                    raise
                self._seen_public.pop(entry, None)
                self._not_public[entry] = translate(error if error.reason == "NoSuchBucket" else not_public())
                return False
            self._seen_public[entry] = True
            return True

        while (opened := self._buckets.get(entry)) is None:
            if refusal := self._not_public.get(entry):
                raise S3Error(refusal.code, refusal.message)
            await self._look_up(entry, None if self._seen_public.get(entry) else client, fetch)
        return opened

    def forget_bucket(self, *, key_id: str, name: str) -> None:
        """Drops the bucket's cached entries for this key and for unsigned access, and its CORS rules."""
        for cached_id in (key_id, *UNSIGNED_KEYS):
            self._buckets.pop((cached_id, name), None)
            self._not_public.pop((cached_id, name), None)
        self._cors.pop(name, None)

    def forget_key(self, key_id: str) -> None:
        self._keys.pop(key_id, None)

    async def _look_up(self, name: tuple[str, str], client: str | None, fetch: Callable[[], Awaitable[bool]]) -> None:
        """Runs `fetch`, or joins another request's identical lookup. A lookup that finds nothing counts against
        `client`."""
        if running := self._lookups.get(name):
            await running.wait()
            return
        allowances = [] if client is None else self._charge(client)
        done = self._lookups[name] = asyncio.Event()
        try:
            if await fetch():
                for allowance in allowances:
                    allowance.charge(-1, self._clock())
        finally:
            del self._lookups[name]
            done.set()

    def _charge(self, client: str) -> list[TokenBucket]:
        """Counts a lookup against the client's and the global rate limiter, and returns both. Raises SlowDown."""
        allowances = [self._clients.get(client) or _allowance(*MISSES_PER_CLIENT), self._all_clients]
        self._clients[client] = allowances[0]
        if not all(allowance.left(self._clock()) >= 1 for allowance in allowances):
            raise S3Error("SlowDown", "too many requests have named unknown access keys or buckets; retry later")
        for allowance in allowances:
            allowance.charge(1, self._clock())
        return allowances
