"""Serves ServiceAccountService."""

from typing import Final

from cloudless.api.v1 import serviceaccount_pb2
from cloudless.coordinator.access.api_tokens import api as api_tokens
from cloudless.coordinator.access.login import api as login
from cloudless.coordinator.access.service_accounts import tokens
from cloudless.coordinator.access.service_accounts.state import TABLE, DeleteServiceAccount, PutServiceAccount
from cloudless.coordinator.rpc.kind import KindHandlers
from cloudless.resources.serviceaccount.model import ServiceAccount, ServiceAccountSpec, validate_service_account


class ServiceAccounts(KindHandlers[ServiceAccount, ServiceAccountSpec]):
    service = serviceaccount_pb2.DESCRIPTOR.services_by_name["ServiceAccountService"]
    table = TABLE
    noun = "service account"
    spec_type = ServiceAccountSpec
    validate = staticmethod(validate_service_account)
    put_command = PutServiceAccount
    delete_command = DeleteServiceAccount


SERVICERS: Final = (ServiceAccounts.servicer(), tokens.SERVICER, api_tokens.SERVICER, login.SERVICER)
