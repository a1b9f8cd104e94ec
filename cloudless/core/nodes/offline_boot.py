"""Decides whether a node keeps its secrets for a boot without a coordinator, and defines how it reports that."""

from __future__ import annotations

from typing import Final

FEATURE: Final = "offline-boot"
REFUSED: Final = -1  # in place of a secret's revision: the node may not have it
USES_MAX: Final = 1000  # secrets in one request for their revisions

# The feature's details, or their beginnings.
BY_TPM: Final = "sealed with the TPM and the host key"
BY_HOST_KEY: Final = "sealed with the host key"
TPM_UNUSED: Final = "; the TPM is not usable: "
LENT: Final = "a lent node keeps no secrets"
NOT_OPTED_IN: Final = "it joined before release 0.3, and has not opted in"
PENDING: Final = "it has yet to fetch its secrets from a coordinator"
FAILED: Final = "cannot keep its secrets: "


def refusal(*, dedicated: bool, keep_secrets: str, is_new: bool, has_systemd: bool) -> str:
    """Returns why a node keeps no secrets; empty if it does. `is_new`: it joined with release 0.3 or later."""
    if not dedicated:
        return LENT
    if keep_secrets != "auto":
        return "" if keep_secrets == "sealed" else "owner.keep_secrets is never"
    if not has_systemd:
        return "sealing needs root and systemd"
    return "" if is_new else NOT_OPTED_IN
