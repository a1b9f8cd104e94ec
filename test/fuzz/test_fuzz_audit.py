"""Damaged audit exports: a report or a clear error, and never a pass with other records."""

from __future__ import annotations

import base64
import io
import ssl

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st
from msgspec.structs import astuple, replace

from cloudless.core.access.audit import CHECKPOINT_CONTEXT, AuditCheckpoint, AuditRecord, chain_hash
from cloudless.ctl.commands.audit import export_file
from cloudless.ctl.commands.audit.verification import verify
from cloudless.errors import InvalidArgument
from cloudless.identity.channel import ServerCertificate
from cloudless.identity.signing import Signer
from cloudless.identity.spiffe import COORDINATOR
from cloudless.testing.identity import Fabric

PIECES = st.sampled_from([b"", b"\n", b"\\ud800", b"-", b"9" * 30, b"[" * 2000, b'"', b'"a":1,']) | st.binary(
    max_size=4
)


@pytest.fixture(scope="module")
def export(tmp_path_factory: pytest.TempPathFactory) -> tuple[bytes, bytes, list[AuditRecord]]:
    credentials = Fabric(tmp_path_factory.mktemp("ca")).member(COORDINATOR, "c1")
    signer, records, digest = Signer(ServerCertificate(credentials)), [], ""
    for sequence in range(1, 6):
        record = AuditRecord(sequence, 1000, "user/a", action="Exec", outcome="ok")
        digest = chain_hash(digest, astuple(record)[:-1])
        records.append(replace(record, hash=digest))
    checkpoint = AuditCheckpoint(sequence=5, hash=digest, time_ms=credentials.expires_at_ms - 1000)
    made = signer.sign(CHECKPOINT_CONTEXT, checkpoint.signed)
    checkpoint = replace(
        checkpoint,
        signature=base64.b64encode(made.signature).decode(),
        certificates="".join(map(ssl.DER_cert_to_PEM_cert, made.certificates)),
    )
    items = [export_file.Header(trust_domain=signer.who.trust_domain), checkpoint, *records]
    data = "\n".join(map(export_file.line, items)).encode()
    assert verify(items, credentials.bundle_pem, {}).problems == []
    return data, credentials.bundle_pem, records


@settings(max_examples=300, deadline=None)
@given(edits=st.lists(st.tuples(st.integers(0, 4000), st.integers(0, 3), PIECES), min_size=1, max_size=2))
def test_a_damaged_export_never_verifies_with_other_records(export, edits) -> None:
    data, bundle, records = export
    for at, length, piece in edits:
        at %= len(data)
        data = data[:at] + piece + data[at + length :]
    try:
        items = list(export_file.read(io.BytesIO(data)))
    except InvalidArgument:
        return
    assert verify(items, bundle, {}).problems or items[2:] == records
