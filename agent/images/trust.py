"""Verifies that an image is signed as policies require, using cached signatures first and then the registry's.

Valid signatures are cached, so a node can verify the image again while its registry is unreachable. The requirements
arrive with the signed assignment. Every start is verified again; an earlier result is never reused.
"""

import dataclasses
from collections.abc import Sequence
from typing import Final, Protocol

import structlog
from prometheus_client import Counter

from cloudless.agent.images import reference as references
from cloudless.agent.images.documents import DOCUMENT_BYTES_MAX, INDEX, MANIFEST, BadDocument, parse_document
from cloudless.agent.images.reference import PullSecrets, Reference
from cloudless.agent.images.registries.registry import BAD_MANIFEST, NOT_FOUND, Registry
from cloudless.agent.images.registries.settings import Host
from cloudless.agent.images.simplesigning import Signed, parse_layers, tag_of, why_not
from cloudless.core.access.signatures import SIGNATURE_INVALID, SIGNATURE_MISSING, is_by
from cloudless.core.model import SignatureDemand
from cloudless.errors import CloudlessError, FailedPrecondition

log = structlog.get_logger(__name__)
VERIFIED = Counter(
    "cloudless_image_signatures_total", "Image signature verifications required by policies, by result.", ["result"]
)

_FETCHED_MAX: Final = 64
_BUNDLE: Final = "application/vnd.dev.sigstore.bundle"
_PAYLOAD_BYTES_MAX: Final = 2**20  # limits a response; the limit on a descriptor's declared size is lower


class SignatureStore(Protocol):
    async def signatures(self, digest: str) -> Sequence[Signed]: ...

    async def keep(self, digest: str, signatures: Sequence[Signed]) -> None:
        """Stores signatures until the image is removed. No effect if the image is not present."""
        ...


class SignatureVerifier:
    """Verifies image signatures, and stores those that count. Event loop only."""

    def __init__(self, kept: SignatureStore, registry: Registry) -> None:
        self._kept = kept
        self._registry = registry
        self._fetched: dict[str, Sequence[Signed]] = {}  # by digest, until the image is pulled; bounded

    async def verify(
        self,
        name: str,
        digest: str,
        demands: Sequence[SignatureDemand],
        *,
        ask: bool = True,
        secrets: PullSecrets | None = None,
    ) -> None:
        """Verifies that the image (or module) `name` with this `digest` meets all signature demands for it. With `ask`,
        missing signatures are fetched from its registry with these secrets. Raises FailedPrecondition(SignatureMissing,
        SignatureInvalid), and registry errors."""
        demands = [demand for demand in demands if demand.reference == name]
        if not demands:
            return
        reference = dataclasses.replace(references.parse(name), secrets=secrets)
        kept = tuple(await self._kept.signatures(digest))
        refusal = _refusal(kept, demands, reference, digest)
        if refusal is not None:
            known = (*kept, *self._fetched.get(digest, ()))
            refusal = _refusal(known, demands, reference, digest)
            if refusal is not None and ask:
                known = await self._fetch(reference, digest, demands, kept)
                refusal = None
            if refusal is None:
                good = [signed for signed in known if _counts(signed, demands)]
                # keep the signatures that another workload's policy needed meanwhile
                others = await self._kept.signatures(digest)
                await self._kept.keep(digest, list(dict.fromkeys((*good, *others))))
        if refusal is not None:
            VERIFIED.labels("refused").inc()
            raise refusal
        VERIFIED.labels("verified").inc()

    async def _fetch(
        self, reference: Reference, digest: str, demands: Sequence[SignatureDemand], kept: tuple[Signed, ...]
    ) -> tuple[Signed, ...]:
        """Fetches signatures until, with the cached ones, all demands are met. Skips a mirror that has too few."""

        async def ask(host: Host) -> tuple[Signed, ...]:
            """Returns the kept signatures and one host's if they meet the demands, or raises the refusal."""
            try:
                found = await self._read(host, reference, digest)
            except BadDocument as error:
                raise FailedPrecondition(
                    f"the signatures of {reference} at {host.address} cannot be used: {error}", reason=BAD_MANIFEST
                ) from None
            except CloudlessError as error:
                if error.reason != NOT_FOUND:
                    raise
                found = []
            refusal = _refusal((*kept, *found), demands, reference, digest)
            if refusal is None:
                return (*kept, *found)
            if not found and await self._has_bundle(host, reference, digest):
                refusal = _refusal(kept, demands, reference, digest, bundled=True)
            assert refusal is not None
            raise refusal

        try:
            signatures = await self._registry.first(reference, ask)
        except CloudlessError as error:
            VERIFIED.labels("refused").inc()
            log.warning("image.signature_refused", image=str(reference), digest=digest, reason=error.reason)
            raise
        if len(self._fetched) >= _FETCHED_MAX:
            self._fetched.clear()
        self._fetched[digest] = signatures
        log.info("image.signature_verified", image=str(reference), digest=digest)
        return signatures

    async def _read(self, host: Host, reference: Reference, digest: str) -> list[Signed]:
        """Downloads an image's cosign signatures and their payloads from one host."""
        manifest = await self._registry.read(
            host, reference, f"manifests/{tag_of(digest)}", accept=MANIFEST, limit=DOCUMENT_BYTES_MAX
        )
        found = []
        for payload_digest, _, signature in parse_layers(parse_document(manifest)):
            payload = await self._registry.read_blob(host, reference, payload_digest, limit=_PAYLOAD_BYTES_MAX)
            found.append(Signed(payload, signature))
        return found

    async def _has_bundle(self, host: Host, reference: Reference, digest: str) -> bool:
        """Returns whether the image is signed in cosign 3's default format, which does not cover the image's name. It
        serves only to improve the error message."""
        for what in (f"referrers/{digest}", f"manifests/{digest.replace(':', '-')}"):
            try:
                data = await self._registry.read(host, reference, what, accept=INDEX, limit=DOCUMENT_BYTES_MAX)
                listed = parse_document(data).get("manifests")
            except CloudlessError, BadDocument:
                continue  # a registry without the referrers API uses the tag
            if isinstance(listed, list):
                return any(
                    isinstance(entry, dict) and str(entry.get("artifactType")).startswith(_BUNDLE) for entry in listed
                )
        return False


def _counts(signed: Signed, demands: Sequence[SignatureDemand]) -> bool:
    """Returns whether the signature is by a demanded key. Other signatures are not cached."""
    return any(is_by(key, signed.payload, signed.signature) for demand in demands for key in demand.keys)


def _refusal(
    signatures: Sequence[Signed],
    demands: Sequence[SignatureDemand],
    reference: Reference,
    digest: str,
    *,
    bundled: bool = False,
) -> FailedPrecondition | None:
    """Returns the error for the first unmet demand, or None. `bundled` means that the image is signed in another
    format."""
    for demand in demands:
        why, flags = why_not(signatures, demand.keys, reference, digest), ""
        if why and bundled:
            why = "it is signed in cosign's bundle format, which does not name the image"
            flags = "--new-bundle-format=false --use-signing-config=false "
        if why:
            pinned = f"{reference.registry}/{reference.repository}@{digest}"
            return FailedPrecondition(
                f"{reference} is not signed as {demand.policy} requires: {why}; sign it (cosign sign --key KEY "
                f"{flags}{pinned}), or use another image",
                reason=SIGNATURE_INVALID if signatures else SIGNATURE_MISSING,
            )
    return None
