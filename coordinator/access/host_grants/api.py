"""Serves HostGrantService."""

from typing import Final

from cloudless.api.v1 import hostgrant_pb2
from cloudless.coordinator.access.host_grants.state import TABLE, DeleteHostGrant, PutHostGrant
from cloudless.coordinator.rpc.access import CLUSTER_ADMIN
from cloudless.coordinator.rpc.kind import KindHandlers
from cloudless.resources.hostgrant.model import HostGrant, HostGrantSpec, validate_host_grant


class HostGrants(KindHandlers[HostGrant, HostGrantSpec]):
    service = hostgrant_pb2.DESCRIPTOR.services_by_name["HostGrantService"]
    table = TABLE
    noun = "host grant"
    spec_type = HostGrantSpec
    validate = staticmethod(validate_host_grant)
    put_command = PutHostGrant
    delete_command = DeleteHostGrant
    write_access = CLUSTER_ADMIN  # nodes and the default policies belong to no namespace


SERVICERS: Final = (HostGrants.servicer(),)
