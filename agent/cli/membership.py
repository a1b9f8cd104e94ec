"""Checks for the installer that the fabric still accepts a device with credentials from an earlier enrolment.

    python -m cloudless.agent.cli.membership --config FILE <TOKEN

Exits with status 3 and prints the cause if it does not. The join token may be empty.
"""

import asyncio
import os
import sys
from typing import Final

from cryptography import x509
from cryptography.hazmat.primitives.hashes import SHA256

from cloudless.agent.cli.doctor import ask_all, known_addresses
from cloudless.agent.identity.enrollment import identity_directory
from cloudless.config import AgentConfig, load
from cloudless.identity import credentials as stored
from cloudless.identity.tokens import peek

EXIT_REFUSED: Final = 3
_AGAIN: Final = "add --new-identity to `cloudlessctl machine add` or `cloudlessctl join`"


async def refusal(config: AgentConfig, token: str) -> str:
    """Returns why the fabric refuses this device, with the remedy. Empty if it is a member, or no coordinator
    answers."""
    directory = identity_directory(config)
    known = stored.load(directory)
    roots = {root.fingerprint(SHA256()).hex() for root in x509.load_pem_x509_certificates(known.history_pem)}
    if token and peek(token).root_sha256.lower() not in roots:
        return (
            f"this device belongs to another fabric, as node {known.spiffe_id.name}. To move it, "
            f"{_AGAIN}. Its volumes are kept"
        )
    for error in (await ask_all(known_addresses(config), known)).values():
        if error is not None and error.reason in ("NodeRemoved", "CertificateSuperseded"):
            return f"{error.message}. To enrol this device again, {_AGAIN}"
    return ""


if __name__ == "__main__":
    if cause := asyncio.run(
        refusal(load(AgentConfig, "membership", sys.argv[1:], os.environ), sys.stdin.read().strip())
    ):
        sys.stdout.write(f"{cause}\n")
        sys.exit(EXIT_REFUSED)
