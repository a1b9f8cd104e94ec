"""Serves the RPCs of SessionService that deliver secret values to the nodes whose replicas use them."""

from collections.abc import Sequence
from typing import Final

import structlog
from prometheus_client import Counter

from cloudless.api.v1 import session_pb2 as pb
from cloudless.coordinator.access.secrets import consumers
from cloudless.coordinator.access.secrets.access_tokens import refuse_expired
from cloudless.coordinator.access.secrets.encryption import Envelope
from cloudless.coordinator.rpc.access import AGENT
from cloudless.coordinator.rpc.backend import Backend
from cloudless.coordinator.rpc.call import current, note_for_audit
from cloudless.coordinator.rpc.method import LOCAL, READ, Audit, Method, Servicer
from cloudless.coordinator.volumes.core.inventory import share_secrets
from cloudless.coordinator.workloads.core.assignments import may_have_data, may_have_secrets
from cloudless.coordinator.workloads.core.start_obstacles import pulls_ahead_with
from cloudless.core import batch_variables
from cloudless.core.containers.references import secret_names
from cloudless.core.nodes import offline_boot
from cloudless.core.nodes.own_machines import is_own
from cloudless.core.secret import REGISTRY, Secret, SecretRecord
from cloudless.core.spec import WorkloadSpec
from cloudless.core.syntax import registry_credentials
from cloudless.errors import CloudlessError, FailedPrecondition, InvalidArgument, NotFound, PermissionDenied

GIVEN = Counter("cloudless_secrets_given_total", "Requests of nodes for secrets of their workloads.", ["result"])

log = structlog.get_logger(__name__)


class Delivery:
    def __init__(self, backend: Backend) -> None:
        self._backend = backend
        self._envelope = Envelope.of(backend.keyring)

    async def GetPullCredentials(
        self, request: pb.GetPullCredentialsRequest, context: object
    ) -> pb.GetPullCredentialsResponse:
        """Serves only secrets that a present or next replica of the calling node lists in `imagePullSecrets`. Raises
        PermissionDenied (SecretNotAssigned, SecretWrongAudience), NotFound (SecretMissing), FailedPrecondition
        (SecretExpired), Corrupt (SecretUnreadable)."""
        backend, node = self._backend, current().caller.name
        state, namespace, names = backend.state, request.namespace, tuple(request.secrets)
        if not any(may(state, node, namespace=namespace, names=names) for may in (may_have_secrets, pulls_ahead_with)):
            GIVEN.labels("denied").inc()
            raise PermissionDenied(f"no replica assigned to node {node} uses these secrets", reason="SecretNotAssigned")
        answer = pb.GetPullCredentialsResponse()
        for name in names:
            record = state.table(SecretRecord).get((namespace, name))
            if record is None:
                GIVEN.labels("missing").inc()
                raise NotFound(
                    f"the registry requires credentials, and secret {namespace}/{name} of imagePullSecrets "
                    "does not exist",
                    reason="SecretMissing",
                    remedy=f"cloudlessctl secret create registry {name} -n {namespace}",
                )
            if record.secret.type != REGISTRY:
                GIVEN.labels("missing").inc()
                raise FailedPrecondition(
                    f"the registry requires credentials, and secret {namespace}/{name} has none: its type is "
                    f"{record.secret.type}",
                    reason="BadCredentials",
                    remedy=f"cloudlessctl secret create registry {name} -n {namespace}",
                )
            # A node shares pulls and credentials between its replicas.
            self._check(record.secret, consumers.outsiders(state, node, record.secret, consumers.pull_secret_names))
            for registry, login in (registry_credentials.of_secret(self._envelope.open(record)) or {}).items():
                answer.credentials.add(
                    registry=registry,
                    username=login.username,
                    password=login.password,
                    identity_token=login.identity_token,
                )
        GIVEN.labels("given").inc()
        log.info("security.secrets_given", node=node, namespace=namespace, secrets=names)
        return answer

    async def GetSecretData(self, request: pb.GetSecretDataRequest, context: object) -> pb.GetSecretDataResponse:
        """Serves only a secret that a replica assigned to the calling node uses as a volume or in its environment. The
        variables of a batch's user are empty for a node that is not an own machine. Raises as `GetPullCredentials`
        does."""
        node, namespace, name = current().caller.name, request.namespace, request.name
        try:
            record = self._deliverable(node, request)
        except CloudlessError as error:
            GIVEN.labels("missing" if isinstance(error, NotFound) else "denied").inc()
            raise
        secret = record.secret
        is_withheld = batch_variables.AUDIENCE in secret.audiences and not is_own(self._backend.state.nodes[node])
        values = {} if is_withheld else self._envelope.open(record)
        GIVEN.labels("given").inc()
        log.info("security.secrets_given", node=node, namespace=namespace, secrets=(name,))
        return pb.GetSecretDataResponse(data=values, version=secret.version, revision=secret.revision)

    async def GetSecretRevisions(
        self, request: pb.GetSecretRevisionsRequest, context: object
    ) -> pb.GetSecretRevisionsResponse:
        """Returns each secret's revision: 0 if it is missing, `REFUSED` if the node may not have it. Needs a quorum,
        because a node erases its copies on this answer. Raises InvalidArgument."""
        if len(request.secrets) > offline_boot.USES_MAX:
            raise InvalidArgument(f"ask for at most {offline_boot.USES_MAX} secrets", reason="TooMany")
        node, answer = current().caller.name, pb.GetSecretRevisionsResponse()
        for use in request.secrets:
            try:
                answer.revisions.append(self._deliverable(node, use).secret.revision)
            except CloudlessError as error:
                answer.revisions.append(0 if isinstance(error, NotFound) else offline_boot.REFUSED)
        return answer

    def _deliverable(self, node: str, request: pb.GetSecretDataRequest) -> SecretRecord:
        """Returns the requested secret's record. Raises unless it exists, is unexpired, and the node may have it."""
        state, namespace, name = self._backend.state, request.namespace, request.name
        if not may_have_data(state, node, namespace=namespace, name=name, replica_id=request.replica_id):
            raise PermissionDenied(f"no replica assigned to node {node} uses this secret", reason="SecretNotAssigned")
        record = state.table(SecretRecord).get((namespace, name))
        if record is None:
            raise NotFound(
                f"secret {namespace}/{name} does not exist",
                reason="SecretMissing",
                remedy=f"cloudlessctl secret create generic {name} -n {namespace}",
            )
        if batch_variables.AUDIENCE in record.secret.audiences:
            replica = state.replicas.get(request.replica_id)
            batch = replica and (state.spec_of(replica) or WorkloadSpec()).batch
            if not (batch and batch_variables.secret_of(batch.workflow) == name):
                raise PermissionDenied(f"secret {namespace}/{name} is only for its batch", reason="SecretWrongAudience")
        elif not request.replica_id:  # for a share, or from an older agent, which may ask for any of its replicas
            if record.secret.audiences and (namespace, name) in share_secrets(state, node):
                what, remedy = f"secret {namespace}/{name} is only for its audiences", "write it without --audience"
                raise PermissionDenied(what, reason="SecretWrongAudience", remedy=remedy)
            self._refuse(record.secret, consumers.outsiders(state, node, record.secret, secret_names))
        else:
            workload = state.replicas[request.replica_id].workload
            note_for_audit(detail=f"version {record.secret.version} for workload {workload}")
            self._refuse(record.secret, [] if consumers.admits(record.secret, workload) else [workload])
        return record

    def _check(self, secret: Secret, outsiders: Sequence[str]) -> None:
        """Checks the secret's audiences and expiry as `_refuse` does, and counts a denial in the metric."""
        try:
            self._refuse(secret, outsiders)
        except CloudlessError:
            GIVEN.labels("denied").inc()
            raise

    def _refuse(self, secret: Secret, outsiders: Sequence[str]) -> None:
        """Raises if the secret has expired, or there are `outsiders`: receiving workloads outside its audiences."""
        if outsiders:
            raise PermissionDenied(
                f"workload {outsiders[0]} is not an audience of secret {secret.metadata.namespace}/"
                f"{secret.metadata.name}",
                reason="SecretWrongAudience",
                remedy=f"write the secret again, with --audience {outsiders[0]} too",
            )
        refuse_expired(secret, now_ms=self._backend.clock.now_ms())


SERVICER: Final = Servicer(
    pb.DESCRIPTOR.services_by_name["SessionService"],
    Delivery,
    (
        Method("GetPullCredentials", AGENT, LOCAL, None, audit=Audit.SECRET),
        Method("GetSecretData", AGENT, LOCAL, None, audit=Audit.SECRET),
        Method("GetSecretRevisions", AGENT, READ, None),
    ),
)
