"""Tells which dedicated nodes start their apps after a reboot without a coordinator."""

from collections.abc import Iterator, Sequence
from typing import TYPE_CHECKING, Final

from cloudless.core.nodes import offline_boot
from cloudless.ctl.resources.ingress.resource import some
from cloudless.findings import OK, WARNING, Diagnosis

if TYPE_CHECKING:
    from cloudless.api.v1 import control_pb2

_CHECK: Final = "offline boot"
_OPT_IN: Final = "sudo cloudless-agent owner set --keep-secrets sealed"


def offline_findings(nodes: Sequence[control_pb2.NodeView]) -> Iterator[Diagnosis]:
    """Yields findings on whether the nodes keep their secrets for a boot without a coordinator.

    A node that fails to seal is a problem of that node, and is left out.
    """
    by_detail: dict[tuple[bool, str], list[str]] = {}
    for view in nodes:
        for feature in view.node.device.features:
            if feature.name == offline_boot.FEATURE:
                by_detail.setdefault((feature.available, feature.detail), []).append(view.node.id)
    for (available, detail), names in sorted(by_detail.items()):
        if detail == offline_boot.NOT_OPTED_IN:
            text = f"{some(names)}: after a reboot, apps with secrets and HTTPS wait for a coordinator"
            step = f"to keep them sealed on disk (docs/lifetimes.md), run there: {_OPT_IN}; `never` ends this warning"
            yield Diagnosis(WARNING, _CHECK, text, step)
        elif available and offline_boot.TPM_UNUSED in detail:
            step = "install the TPM libraries (Debian: apt-get install tpm2-tools), then restart the agent"
            yield Diagnosis(WARNING, _CHECK, f"{some(names)}: {detail}", step)
        elif available:
            yield Diagnosis(OK, _CHECK, f"{some(names)}: secrets and certificates are {detail}")
