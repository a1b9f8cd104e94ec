"""Defines the table columns of host grants."""

from typing import TYPE_CHECKING, Final

from cloudless.ctl.resources.resource import Column
from cloudless.ctl.resources.standard import AGE_COLUMN, NAME_COLUMN, standard
from cloudless.ctl.resources.stub import Stub
from cloudless.resources import registered

if TYPE_CHECKING:
    from cloudless.api.v1 import hostgrant_pb2


def _access(grant: hostgrant_pb2.HostGrant) -> str:
    """Returns each node of the grant with the flags for its rights, as one line."""
    from cloudless.api.v1.convert import from_proto
    from cloudless.core.model import NodeGrant
    from cloudless.resources.hostgrant.rights import flags_of

    return "; ".join(f"{entry.node}: {' '.join(flags_of(from_proto(entry, NodeGrant)))}" for entry in grant.spec.nodes)


STUB: Final = Stub(registered("HostGrant"))
HOSTGRANT: Final = standard(STUB, (NAME_COLUMN, AGE_COLUMN, Column("ACCESS", lambda grant, _: _access(grant))))
