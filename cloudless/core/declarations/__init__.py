"""Declares each field of a workload once: its description, what an empty value means, and what each runtime does.

Daemons and everyday commands load these modules only when they meet an empty value, a process, a module or proot.
Other kinds declare their fields in the `spec_docs` of their manifest class.
"""

from __future__ import annotations

from typing import Final

from cloudless.core.declarations import containers, placement, security, volumes, workload
from cloudless.core.fields import Declarations

WORKLOAD_FIELDS: Final[Declarations] = {
    **workload.FIELDS,
    **containers.FIELDS,
    **security.FIELDS,
    **volumes.FIELDS,
    **placement.FIELDS,
}
