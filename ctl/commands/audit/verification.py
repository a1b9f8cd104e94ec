"""Checks an audit log against a trust bundle, in one pass. Memory grows only with the number of checkpoints."""

import base64
from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field
from typing import Any, Final

from cryptography import x509
from cryptography.hazmat.primitives.serialization import Encoding
from msgspec.structs import astuple

from cloudless.core.access.audit import CHECKPOINT_CONTEXT, AuditCheckpoint, AuditRecord, chain_hash
from cloudless.ctl.commands.audit.export_file import Header, Item
from cloudless.errors import InvalidArgument, Unauthenticated
from cloudless.identity.signing import Signature, Verifier
from cloudless.identity.spiffe import COORDINATOR

PROBLEMS_MAX: Final = 100


@dataclass(frozen=True, slots=True)
class ChainBreak:
    reason: str  # Changed, Missing, OutOfOrder, Rewritten, Unsigned, BadCheckpoint or AnchorMismatch
    sequence: int
    message: str


@dataclass(slots=True)
class Report:
    """Holds the result of a verification.

    `checkpoint` is the newest, which covers every record; `signer` is empty unless its signature is valid.
    """

    coordinator: str = ""
    records: int = 0
    checkpoint: AuditCheckpoint = field(default_factory=AuditCheckpoint)
    signer: str = ""
    problems: list[ChainBreak] = field(default_factory=list)  # the first `PROBLEMS_MAX`

    def add(self, reason: str, sequence: int, message: str) -> None:
        """Records a problem, unless there are `PROBLEMS_MAX` already."""
        if len(self.problems) < PROBLEMS_MAX:
            self.problems.append(ChainBreak(reason, sequence, message))


def verify(items: Iterable[Item], bundle_pem: bytes, anchors: Mapping[int, str]) -> Report:
    """Verifies the log's signatures, hash chain and anchors, and returns a report of the problems.

    `items` begin with the header. `anchors` are hashes, by sequence, that the user noted earlier. Raises
    InvalidArgument (BadTrustBundle), and what `items` raises.
    """
    stream = iter(items)
    header = next(stream)
    assert isinstance(header, Header)
    try:
        verifier = Verifier(bundle_pem, header.trust_domain)
    except ValueError:
        raise InvalidArgument(
            "the trust bundle holds no valid certificate",
            reason="BadTrustBundle",
            remedy="use the output of `cloudlessctl cluster ca bundle`",
        ) from None
    report = Report(header.coordinator)
    signed: dict[int, str] = {}
    untrusted = "the log has no checkpoint"
    item = next(stream, None)
    while isinstance(item, AuditCheckpoint):
        report.checkpoint, report.signer = item, ""
        try:
            report.signer, signed[item.sequence] = _signer(verifier, item), item.hash
        except Unauthenticated as error:
            untrusted = error.message
            # An older checkpoint may be from a retired CA. The newest one covers its records too.
            if error.reason == "SignatureInvalid":
                report.add("BadCheckpoint", item.sequence, f"the checkpoint of record {item.sequence}: {untrusted}")
        item = next(stream, None)
    if not report.signer:
        report.add("Unsigned", report.checkpoint.sequence, f"no trusted checkpoint covers the log: {untrusted}")
    chain = _Chain(report, signed, dict(anchors))
    while item is not None:
        if isinstance(item, AuditRecord):
            chain.add(item)
        else:
            report.add("OutOfOrder", 0, "a checkpoint follows the records")
        item = next(stream, None)
    chain.end()
    return report


def _signer(verifier: Verifier, checkpoint: AuditCheckpoint) -> str:
    """Verifies the checkpoint's signature and returns the signer's name. Raises Unauthenticated."""
    try:
        chain = x509.load_pem_x509_certificates(checkpoint.certificates.encode())
        signature = base64.b64decode(checkpoint.signature, validate=True)
    except ValueError, x509.InvalidVersion:
        raise Unauthenticated("its signature or certificates are malformed", reason="SignatureInvalid") from None
    made = Signature(signature, tuple(cert.public_bytes(Encoding.DER) for cert in chain))
    return verifier.verify(CHECKPOINT_CONTEXT, checkpoint.signed, made, kind=COORDINATOR, at_ms=checkpoint.time_ms).name


class _Chain:
    def __init__(self, report: Report, signed: Mapping[int, str], anchors: dict[int, str]) -> None:
        self._report = report
        self._signed = signed
        self._anchors = anchors  # those not seen yet
        self._last = self._confirmed = report.checkpoint.first_sequence - 1
        self._hash = report.checkpoint.previous_hash
        self._rewritten = False  # all later checkpoints differ too

    def add(self, record: AuditRecord) -> None:
        """Checks the next record against the hash chain, the checkpoints and the anchors, and reports problems."""
        report, sequence = self._report, record.sequence
        report.records += 1
        if sequence <= self._last:
            report.add("OutOfOrder", sequence, f"record {sequence} follows record {self._last}")
            return
        fields: Any = record
        if sequence > self._last + 1:
            self._report_missing(sequence - 1)
        elif record.hash != chain_hash(self._hash, astuple(fields)[:-1]):
            report.add("Changed", sequence, f"record {sequence} does not match its hash")
        self._last, self._hash = sequence, record.hash
        if (signed := self._signed.get(sequence)) == record.hash:
            self._confirmed = sequence
        elif signed is not None and not self._rewritten:
            self._rewritten = True
            span = _describe_range(self._confirmed + 1, sequence)
            report.add("Rewritten", sequence, f"the signed hash differs: a change in {span}")
        if self._anchors.pop(sequence, record.hash) != record.hash:
            report.add("AnchorMismatch", sequence, f"record {sequence} has another hash than the anchor")

    def end(self) -> None:
        """Reports missing or unsigned records at the end of the log, and anchors that were never seen."""
        report, signed = self._report, self._report.checkpoint.sequence
        if self._last < signed:
            self._report_missing(signed)
        elif self._last > signed and report.signer:
            report.add("Unsigned", signed + 1, f"no checkpoint covers {_describe_range(signed + 1, self._last)}")
        for sequence in self._anchors:
            report.add("AnchorMismatch", sequence, f"the log does not hold record {sequence} of the anchor")

    def _report_missing(self, last: int) -> None:
        self._report.add("Missing", self._last + 1, f"missing or misplaced: {_describe_range(self._last + 1, last)}")


def _describe_range(first: int, last: int) -> str:
    return f"record {first}" if first == last else f"records {first} to {last}"
