"""Implements the checks of `cloudless-agent doctor` that concern upgrades through the fabric."""

import os
from collections.abc import Iterator

from cloudless.agent.owner import terms_file
from cloudless.config import AgentConfig
from cloudless.core.model import ReleaseStatus
from cloudless.errors import InvalidArgument
from cloudless.findings import OK, WARNING, Diagnosis
from cloudless.release.installation import AGENT, INSTALLED, Installation
from cloudless.release.staging import Staging


def upgrade_findings(config: AgentConfig) -> Iterator[Diagnosis]:
    """Yields the diagnoses of the agent's upgrade status, or a warning if that cannot be read."""
    try:
        allowed = terms_file.read_terms(config.owner, terms_file.terms_file(config)).allow_upgrades
    except InvalidArgument, OSError:
        allowed = False
    as_service = {**os.environ, "STATE_DIRECTORY": str(Installation.of_service(os.environ).state / AGENT)}
    try:
        status = Staging(AGENT, environment=as_service).status(owner_allows=allowed)
    except OSError as error:
        yield Diagnosis(WARNING, "upgrades", f"cannot read {error.filename}: {error.strerror}", "run this with sudo")
    else:
        yield from described(status)


def described(status: ReleaseStatus) -> Iterator[Diagnosis]:
    """Yields findings on the release status. Only a failed upgrade is a warning, as the owner may refuse upgrades."""
    release = f"release {status.version} (serial {status.serial}); " if status.version else ""
    if status.installing:
        yield Diagnosis(OK, "upgrades", f"{release}an upgrade is in progress")
    elif status.unable_reason:
        yield Diagnosis(OK, "upgrades", f"{release}{status.unable_message}")
    else:
        yield Diagnosis(OK, "upgrades", f"{release}accepts releases that are signed by the key {status.root_id}")
    result = status.result
    if result is not None and result.outcome != INSTALLED and result.version != status.version:
        cause = result.message.partition("\n")[0].removesuffix(". Its last log lines:")
        text = f"the last upgrade ended as {result.outcome} ({result.reason}): {cause}"
        yield Diagnosis(WARNING, "upgrades", text, "for details, run: journalctl -u cloudless-updater")
