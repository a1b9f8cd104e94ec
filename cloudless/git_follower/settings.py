"""Builds the settings and secrets with which an app follows a repository, for the CLI and the console."""

from typing import TYPE_CHECKING, Any

from cloudless.api.v1 import secret_pb2
from cloudless.core.syntax.labels import GIT_OF
from cloudless.core.translated.compose_names import digest
from cloudless.git_follower.names import NAME
from cloudless.resources.app import git

if TYPE_CHECKING:
    from cloudless.api.v1 import app_git_pb2, spec_pb2

Secrets = dict[str, dict[str, bytes]]


def move(source: app_git_pb2.AppGitSource, url: str) -> git.Address:
    """Sets the URL of an AppGitSource, and drops its credentials if the server changes. Raises InvalidArgument."""
    address = git.parse_url(url)
    if source.url and git.parse_url(source.url).origin != address.origin:  # a credential is for one server
        source.credentials_secret, source.host_keys[:] = "", []
    source.url = url
    return address


def secrets_for(
    app: str, source: app_git_pb2.AppGitSource, credentials: dict[str, bytes], env: bytes | None
) -> tuple[Secrets, str]:
    """Names the secrets in `source`. Returns them, and the public half of a new deploy key if one is needed."""
    address, written, public_key = git.parse_url(source.url), {}, ""
    if address.scheme == "ssh" and not credentials and not source.credentials_secret:
        credentials, public_key = _new_key()
    if credentials:
        source.credentials_secret = f"{app}-git-{digest(address.origin)}"
        written[source.credentials_secret] = credentials
    if env is not None:
        source.env_secret = f"{app}-git-env"
        written[source.env_secret] = {git.ENV: env}
    return written, public_key


def secret_request(app: spec_pb2.Metadata, name: str, data: dict[str, bytes]) -> secret_pb2.PutSecretRequest:
    """Returns the request that stores a secret for the follower of the app with the metadata `app`."""
    metadata = {"namespace": app.namespace, "name": name, "labels": {GIT_OF: app.name}}
    return secret_pb2.PutSecretRequest(metadata=metadata, type="Opaque", data=data, audiences=[NAME])


def _new_key() -> tuple[dict[str, bytes], str]:
    """Generates a deploy key, and returns it as credentials, with its public half."""
    from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey
    from cryptography.hazmat.primitives.serialization import Encoding, PublicFormat

    key = Ed25519PrivateKey.generate()
    public = key.public_key().public_bytes(Encoding.OpenSSH, PublicFormat.OpenSSH)
    return {git.SSH_KEY: serialized_key(key)}, public.decode()


def serialized_key(key: Any) -> bytes:
    """Returns the private key in OpenSSH format, unencrypted."""
    from cryptography.hazmat.primitives.serialization import Encoding, NoEncryption, PrivateFormat

    return bytes(key.private_bytes(Encoding.PEM, PrivateFormat.OpenSSH, NoEncryption()))
