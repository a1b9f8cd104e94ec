"""Implements the checks of `cloudless-agent doctor` that concern the object store."""

import contextlib
import json
import os
import ssl
from collections.abc import Iterator

from cloudless.agent.storage import listeners, support
from cloudless.agent.storage.holder import layout
from cloudless.agent.storage.launcher import reserve_bytes
from cloudless.config import AgentConfig
from cloudless.errors import CloudlessError
from cloudless.findings import OK, PROBLEM, WARNING, Diagnosis

_CHECK = "objects"


def storage_findings(config: AgentConfig) -> Iterator[Diagnosis]:
    """Yields findings on the object store; none if the device supports it but has never taken part in it."""
    if why_not := support.missing():
        text = f"this device can neither hold nor serve objects: {why_not}"
        yield Diagnosis(WARNING, _CHECK, text, "to store objects here, reinstall the agent on x86-64 or arm64 Linux")
        return
    yield from _check_certificate(config)
    yield from _check_ports(config)
    try:
        yield from _check_chunks(config)
    except (CloudlessError, OSError) as error:
        yield Diagnosis(PROBLEM, _CHECK, getattr(error, "message", str(error)), getattr(error, "remedy", ""))


def _check_certificate(config: AgentConfig) -> Iterator[Diagnosis]:
    """Yields a problem if the configured S3 certificate and key cannot be loaded, and else nothing."""
    certificate, key = config.storage.s3_certificate_file, config.storage.s3_key_file
    if certificate.name:
        try:
            ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER).load_cert_chain(certificate, key if key.name else None, b"")
        except OSError as error:
            remedy = "storage.s3_certificate_file and storage.s3_key_file must be PEM files without a passphrase"
            yield Diagnosis(PROBLEM, _CHECK, f"cannot use {certificate}: {error.strerror}", remedy)


def _check_ports(config: AgentConfig) -> Iterator[Diagnosis]:
    """Yields a warning for each storage listener on record as having moved off a port that was taken."""
    used = listeners.remembered_ports(config.data_dir)
    for role, setting in (
        (listeners.CHUNKS, "storage.listen"),
        (listeners.HTTPS, "storage.s3_listen"),
        (listeners.PLAIN, "storage.s3_plain_listen"),
    ):
        if role in used and (port := used.get(role + listeners.TAKEN)):
            text = f"port {port} of {setting} was taken, so {used[role]} is used, which a firewall may block"
            yield Diagnosis(WARNING, _CHECK, text, f"set {setting} to a free port")


def _check_chunks(config: AgentConfig) -> Iterator[Diagnosis]:
    """Yields diagnoses of damaged chunks, a full disk, and the space that the chunks use."""
    root = config.data_dir / layout.DIRECTORY
    if not layout.read_disk_id(root):
        return
    if damaged := len(os.listdir(root / "damaged")):
        text = f"{damaged} chunk(s) in {root} failed verification, and the coordinators do not know yet"
        yield Diagnosis(WARNING, _CHECK, text, "check the disk (dmesg, smartctl); repair replaces the copies")
    stat = os.statvfs(root)
    if stat.f_bavail * stat.f_frsize <= reserve_bytes(config):
        yield Diagnosis(WARNING, _CHECK, f"the disk of {root} is too full for new chunks", "free disk space")
    used = 0
    with contextlib.suppress(OSError, ValueError, TypeError):
        used = sum(json.loads((root / "usage.json").read_bytes()))
    size = f"{used / 2**30:.1f} GiB" if used >= 2**30 else f"{used / 2**20:.0f} MiB"
    yield Diagnosis(OK, _CHECK, f"about {size} of chunks in {root}")
