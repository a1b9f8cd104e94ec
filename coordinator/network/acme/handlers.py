"""Implements the RPCs of ExposureService that show and change the fabric's ACME CA."""

import asyncio
import re
from collections.abc import Callable
from dataclasses import replace
from pathlib import Path
from typing import Final
from urllib.parse import urlsplit

from cryptography import x509
from cryptography.hazmat.primitives.serialization import Encoding

from cloudless.aio.clock import Clock
from cloudless.api.v1 import exposure_pb2 as pb
from cloudless.coordinator.network.acme.choice import AcmeChoice, chosen
from cloudless.coordinator.network.acme.state import SetAcmeAgreement, agreement_of
from cloudless.coordinator.rpc.backend import Backend
from cloudless.core.access.certificate import LETS_ENCRYPT, HostCertificate, terms_of
from cloudless.errors import FailedPrecondition, InvalidArgument

_CA_BYTES_MAX: Final = 64 * 2**10
_URL: Final = re.compile(r"https://[!-~]{1,2000}")
_EMAIL: Final = re.compile(r"[^@\s,:?]{1,64}@[A-Za-z0-9.-]{1,253}")


class AcmeHandlers:
    """Serves the ACME RPCs. `check_directory` blocks, and raises FailedPrecondition for a CA that does not answer."""

    def __init__(self, backend: Backend, check_directory: Callable[[AcmeChoice, Clock], None]) -> None:
        self._backend, self._check_directory = backend, check_directory

    async def GetAcme(self, request: pb.GetAcmeRequest, context: object) -> pb.GetAcmeResponse:
        """Returns the ACME CA in effect and where it is configured, or an empty response if there is none."""
        settings, state = self._backend.config.acme, self._backend.state
        choice = chosen(settings, state)
        if not choice.config.directory_url:
            return pb.GetAcmeResponse()
        return pb.GetAcmeResponse(
            directory_url=choice.config.directory_url,
            source="settings" if settings.directory_url else "fabric",
            agreed=choice.config.agree_to_terms,
            agreed_at_ms=0 if settings.directory_url else agreement_of(state).agreed_at_ms,
            contact=choice.config.contact,
            has_own_root=bool(choice.ca_pem) or settings.ca_file != Path(),
        )

    async def PutAcme(self, request: pb.PutAcmeRequest, context: object) -> pb.PutAcmeResponse:
        """Stores the fabric's ACME CA once its terms are accepted, unless the settings name a CA."""
        settings, before = self._backend.config.acme, agreement_of(self._backend.state)
        if settings.directory_url:
            if _is_satisfied_by(request, settings.directory_url) and settings.agree_to_terms:
                return pb.PutAcmeResponse(changed="unchanged")
            raise _settings_precedence_error(settings.directory_url)
        directory = _directory(request.directory_url) or before.directory_url or LETS_ENCRYPT
        is_same = directory == before.directory_url
        if not (is_same or request.agree_to_terms):
            raise FailedPrecondition(
                f"the terms of {directory} have not been accepted",
                reason="TermsNotAccepted",
                remedy=f"read {terms_of(directory)}, then add --agree-to-terms",
            )
        contact = _checked_contact(request.contact) if request.HasField("contact") else before.contact
        kept_pem = before.ca_pem if is_same else ""
        ca_pem = _certificates(request.ca_pem) if request.HasField("ca_pem") else kept_pem
        if (directory, ca_pem) != (before.directory_url, before.ca_pem) and self._has_issued(before.directory_url):
            own_pem = ca_pem if settings.ca_file == Path() else ""
            choice = AcmeChoice(replace(settings, directory_url=directory), own_pem)
            await asyncio.to_thread(self._check_directory, choice, self._backend.clock)
        result = await self._backend.write(SetAcmeAgreement(directory, contact, ca_pem))
        return pb.PutAcmeResponse(changed=result.changed)

    def _has_issued(self, directory: str) -> bool:
        """Returns whether any stored certificate came from this ACME directory."""
        stored = (record.stored for record in self._backend.state.table(HostCertificate).values())
        return bool(directory) and any(
            certificate is not None and certificate.source == directory for certificate in stored
        )

    async def DeleteAcme(self, request: pb.DeleteAcmeRequest, context: object) -> pb.DeleteAcmeResponse:
        """Clears the fabric's ACME agreement, or refuses if the coordinator's settings name a CA."""
        if directory := self._backend.config.acme.directory_url:
            raise _settings_precedence_error(directory)
        return pb.DeleteAcmeResponse(changed=(await self._backend.write(SetAcmeAgreement())).changed)


def _is_satisfied_by(request: pb.PutAcmeRequest, directory: str) -> bool:
    """Returns whether the request asks for nothing other than this directory."""
    return request.directory_url in ("", directory) and not (request.HasField("contact") or request.HasField("ca_pem"))


def _settings_precedence_error(directory: str) -> FailedPrecondition:
    return FailedPrecondition(
        f"the coordinator's settings name the CA {directory}, and they take precedence",
        reason="AcmeInSettings",
        remedy="change the section acme in the settings of every coordinator, or remove it there, and restart them",
    )


def _directory(url: str) -> str:
    """Returns the stripped URL. Raises InvalidArgument unless it is empty or an https:// URL without a login."""
    url = url.strip()
    try:
        parts = urlsplit(url)
        if not url or (_URL.fullmatch(url) and parts.hostname and parts.port != 0 and "@" not in parts.netloc):
            return url
    except ValueError:
        pass
    message = "the ACME directory is not an https:// URL without a login"
    raise InvalidArgument(message, reason="BadAcme", remedy=f"write it as {LETS_ENCRYPT}")


def _checked_contact(text: str) -> str:
    """Returns the email address without `mailto:`, or "" for none; raises if it is malformed."""
    address = text.strip().removeprefix("mailto:")
    if address and not (address.isascii() and address.isprintable() and _EMAIL.fullmatch(address)):
        message = f"{address[:80]!r} is not an email address"
        raise InvalidArgument(message, reason="BadAcme", remedy="give one address, such as admin@example.org")
    return address


def _certificates(text: str) -> str:
    """Returns only the certificates of a PEM file, so that a private key in the same file is not stored."""
    if not text:
        return ""
    remedy = "give the PEM file of the root that signed the directory's TLS certificate"
    if len(text) > _CA_BYTES_MAX:
        raise InvalidArgument("the CA certificates are larger than 64 KiB", reason="BadAcme", remedy=remedy)
    try:
        found = x509.load_pem_x509_certificates(text.encode())
    except ValueError, x509.InvalidVersion:
        raise InvalidArgument("the CA file has no PEM certificate", reason="BadAcme", remedy=remedy) from None
    return "".join(certificate.public_bytes(Encoding.PEM).decode() for certificate in found)
