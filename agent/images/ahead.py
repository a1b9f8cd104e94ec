"""Gets an image or module before the rollout that needs it, exactly as a replica's start would."""

from typing import Protocol, runtime_checkable

from cloudless.agent.images.pulls import Tell
from cloudless.agent.runtime_api import Runtime, Sandbox
from cloudless.api.v1 import session_pb2 as pb
from cloudless.api.v1.convert import from_proto
from cloudless.core.model import SignatureDemand
from cloudless.core.spec import Container, SecretReference, WorkloadSpec


@runtime_checkable
class FetchesAhead(Protocol):
    async def fetch_ahead(self, sandbox: Sandbox, *, tell: Tell) -> str:
        """Fetches the only container's image like `prepare_image`, but without waiting out the backoff of an earlier
        failure. Returns the digest of the manifest that a start would run."""
        ...


def sandbox_of(asked: pb.PullImageOpen) -> Sandbox:
    """Returns a sandbox that only describes the pull, and is never created."""
    secrets = tuple(SecretReference(name) for name in asked.pull_secrets.names)
    spec = WorkloadSpec(containers=(from_proto(asked.container, Container),), image_pull_secrets=secrets)
    demands = tuple(from_proto(signature, SignatureDemand) for signature in asked.signatures)
    digests = {asked.reference: asked.digest} if asked.digest else {}
    return Sandbox("pull-ahead", asked.pull_secrets.namespace, "", 0, spec, demands, image_digests=digests)


async def fetch_ahead(runtime: Runtime, sandbox: Sandbox, *, tell: Tell) -> str:
    """Fetches the sandbox's image. Returns its digest, or "" if the runtime does not report it. Raises
    CloudlessError."""
    if isinstance(runtime, FetchesAhead):
        return await runtime.fetch_ahead(sandbox, tell=tell)
    await runtime.prepare_image(sandbox, sandbox.spec.containers[0], tell=tell)
    return ""
