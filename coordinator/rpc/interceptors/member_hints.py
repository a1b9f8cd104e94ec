"""Tells a client in a call's trailers that its list of coordinators, trust bundle or certificate is out of date."""

from collections.abc import Awaitable, Callable

from cloudless.coordinator.rpc.call import Call, Signature
from cloudless.coordinator.rpc.pipeline import Proceed
from cloudless.identity.ca import CertificateAuthority
from cloudless.identity.channel import (
    COORDINATORS_METADATA,
    COORDINATORS_NOW_TRAILER,
    TRUST_TRAILER,
    addresses_digest,
    bundle_digest,
)


class MemberHints:
    """Sends the current coordinator addresses to a caller whose address digest is outdated. `addresses` returns the
    same object while they are unchanged. `root_of` returns the root of a call's certificate, or "" if it has none."""

    def __init__(
        self,
        addresses: Callable[[], tuple[str, ...]],
        authority: CertificateAuthority | None = None,
        root_of: Callable[[object], str] = lambda context: "",
    ) -> None:
        self._authority = authority
        self._root_of = root_of
        self._bundle = (b"", "")  # the bundle and its digest
        self._addresses = addresses
        self._cached_addresses: tuple[str, ...] | None = None
        self._digest = ""
        self._trailer: tuple[tuple[str, str], ...] = ()

    def __call__(self, method: Signature, proceed: Proceed) -> Proceed:
        """Returns a wrapper that adds trailers about a stale list of coordinators or a CA rotation."""

        def add_hints(call: Call, request: object) -> Awaitable[object]:
            known = call.metadata.get(COORDINATORS_METADATA)
            if known is not None:
                self._refresh()
                trailers = self._trailer if known != self._digest else ()
                if self._authority is not None and self._authority.rotation.step:
                    trailers = (*trailers, (TRUST_TRAILER, self._trust(self._authority, call.context)))
                if trailers:
                    call.hints = trailers
                    call.context.set_trailing_metadata(trailers)  # an error's trailers replace these
            return proceed(call, request)

        return add_hints

    def _trust(self, authority: CertificateAuthority, context: object) -> str:
        """Returns the value of TRUST_TRAILER: the bundle's digest, and " renew" if the caller's root is not the signing
        one."""
        if self._bundle[0] is not authority.trust_bundle_pem:
            self._bundle = authority.trust_bundle_pem, bundle_digest(authority.trust_bundle_pem)
        current = self._root_of(context) in ("", authority.root_sha256)
        return self._bundle[1] if current else f"{self._bundle[1]} renew"

    def _refresh(self) -> None:
        """Recomputes the digest and trailer of the coordinators' addresses if they have changed."""
        addresses = self._addresses()
        if addresses is self._cached_addresses:
            return
        self._cached_addresses, self._digest = addresses, addresses_digest(addresses)
        text = ",".join(addresses)
        self._trailer = ((COORDINATORS_NOW_TRAILER, text),) if text and text.isascii() else ()
