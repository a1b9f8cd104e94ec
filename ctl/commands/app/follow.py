"""Implements `app follow` and `app unfollow`, which deploy an app from a git repository."""

import secrets
from contextlib import suppress
from typing import Annotated, Any, Final

import typer

from cloudless.api import rpc
from cloudless.api.v1 import app_git_pb2, app_pb2, secret_pb2
from cloudless.changes.finding import Reason
from cloudless.core.syntax.labels import GIT_OF
from cloudless.core.syntax.quantity import format_duration
from cloudless.ctl.app import App
from cloudless.ctl.arguments import positive_duration_ms, read_input, usage
from cloudless.ctl.cli import options
from cloudless.ctl.cli.tree import command
from cloudless.ctl.commands import kept_settings
from cloudless.ctl.commands.app import webhook as webhooks
from cloudless.ctl.commands.app.revisions import Name
from cloudless.ctl.commands.app.sync import Wait, settle
from cloudless.ctl.resources.app.resource import STUB
from cloudless.ctl.resources.secret.resource import STUB as SECRETS
from cloudless.errors import NotFound
from cloudless.git_follower import settings as app_git
from cloudless.resources.app import git

_FILE_BYTES_MAX: Final = 256 * 2**10
_RESETTABLE: Final = ("branch", "tag", "path", "files", "profiles", "username", "host_keys", "builder_image")


def _option(flag: str, metavar: str, help: str) -> object:
    return typer.Option(flag, metavar=metavar, help=help, show_default=False)


@command("follow", may_be_empty=_RESETTABLE)
def follow(
    app: App,
    *,
    name: Name,
    url: Annotated[str, typer.Argument(metavar="[URL]", help="https://HOST/PATH or git@HOST:PATH.")] = "",
    branch: Annotated[str | None, _option("--branch", "NAME", "Default: the repository's default branch.")] = None,
    tag: Annotated[str | None, _option("--tag", "NAME", "Follow this tag instead of a branch.")] = None,
    path: Annotated[str | None, _option("--path", "DIR", "The project's directory in the repository.")] = None,
    files: Annotated[
        tuple[str, ...], typer.Option("-f", "--file", metavar="FILE", help="A file in that directory; repeatable.")
    ] = (),
    profiles: options.Profiles = (),
    env_file: Annotated[str, options.path("--env-file", help="Local variables, to append to the project's .env.")] = "",
    deploy_key: Annotated[str, options.path("--deploy-key", help="A private SSH key. Default: a new one.")] = "",
    token_file: Annotated[str, options.path("--token-file", help="An access token for HTTPS; - is stdin.")] = "",
    username: Annotated[
        str | None, _option("--username", "NAME", "The user of the token, if the server needs one.")
    ] = None,
    host_keys: Annotated[
        tuple[str, ...], _option("--host-key", "SHA256:...", "The SSH server's fingerprint. Default: the first seen.")
    ] = (),
    interval: Annotated[str, _option("--interval", "DURATION", "The time between two polls. Default: 1m.")] = "",
    webhook: Annotated[
        bool | None, typer.Option("--webhook/--no-webhook", help="Accept a signed webhook, and print its new secret.")
    ] = None,
    webhook_host: Annotated[
        str, _option("--webhook-host", "HOST", "Publish only the webhook at this host name, with a public certificate.")
    ] = "",
    builder_image: Annotated[
        str | None, _option("--builder-image", "IMAGE", "The image with buildah that runs `build:`.")
    ] = None,
    wait: Wait = True,
    timeout: options.Timeout = "1h",
    format: options.DataOutput = "table",
) -> None:
    """Deploy an app from a git repository, and again after each push.

    A node polls the repository, builds the services that have `build:`, and applies each new commit with your rights.
    An invalid commit changes nothing, and one that would lose data or undo a restriction waits for `app approve`.

    Run it again to change some settings; the others stay, and an empty value such as --path '' resets one. Credentials
    and variables are stored as secrets.

    \b
    cloudlessctl app follow shop https://git.example.org/team/shop.git --env-file shop.env
    cloudlessctl app follow shop git@git.example.org:team/shop.git --branch stable --path deploy
    cloudlessctl app follow shop --token-file new-token
    cloudlessctl app follow shop --webhook-host shop.example.org
    """
    timeout_ms, item = positive_duration_ms(timeout, "--timeout"), _stored(app, name)
    request = _put_request(item)
    source = request.spec.git
    if not (url or source.url):
        raise usage(f"app {name} follows no repository yet", "give the repository's URL")
    address = app_git.move(source, url or source.url)
    source.path = source.path if path is None else path
    source.builder_image = source.builder_image if builder_image is None else builder_image
    if branch or tag:
        source.branch, source.tag = branch or "", tag or ""
    source.branch, source.tag = "" if branch == "" else source.branch, "" if tag == "" else source.tag
    for given, field in ((files, source.files), (profiles, source.profiles), (host_keys, source.host_keys)):
        field[:] = list(filter(None, given or field))
    if interval:
        source.interval_ms = positive_duration_ms(interval, "--interval")

    credentials = _credentials(address, deploy_key, token_file, username)
    if token_file and username is None and _has_username(app, source.credentials_secret):
        remedy = "give --username NAME again, or --username '' for none"
        raise usage("the earlier token has a username, which cannot be read back", remedy)
    written, public_key = app_git.secrets_for(name, source, credentials, _read(env_file) if env_file else None)
    if webhook_host:
        if webhook is False:
            raise usage("--webhook-host cannot be combined with --no-webhook")
        webhooks.publish(app, name, webhook_host, dry_run=True)
        webhook = webhook or (None if source.webhook_secret else True)
    if webhook is not None:
        source.webhook_secret = f"{name}-git-webhook" if webhook else ""
        written |= {source.webhook_secret: {git.WEBHOOK: secrets.token_hex(24).encode()}} if webhook else {}

    _write(app, item, request, written)
    if webhook_host:
        webhooks.publish(app, name, webhook_host, dry_run=False)
    if source == item.spec.git:
        sync = app_git_pb2.SyncAppRequest(namespace=app.namespace, name=name, take_over=True)
        rpc.SyncApp(app.client, sync)
    tell = app.print if format == "table" else app.note
    tell(f"app/{name} follows {source.url}")
    if settings := _settings(source):
        tell(f"  {settings}")
    if webhook or webhook_host:
        tell("\n".join(webhooks.described(app, name)))
    if webhook:
        tell(f"its secret, which is not shown again: {written[source.webhook_secret][git.WEBHOOK].decode()}")
    if public_key:
        tell(f"add this deploy key to the repository, with read access; the app starts then:\n{public_key}")
    elif source.credentials_secret and address.scheme == "http":
        app.note("warning: with http://, the token is sent unencrypted")
    settle(app, name, format, timeout_ms=timeout_ms if wait and not public_key else 0)


@command("unfollow")
def unfollow(app: App, *, name: Name) -> None:
    """Stop following a repository. The app keeps running.

    Deletes the secrets and the webhook's ingress that `app follow` created for it.

    \b
    cloudlessctl app unfollow shop
    """
    item = STUB.get(app, app.namespace, name)
    request = _put_request(item)
    request.spec.ClearField("git")
    _write(app, item, request, {})
    app.print(f"app/{name} follows no repository")


def _settings(source: app_git_pb2.AppGitSource) -> str:
    """Returns the source's non-empty settings as one line of text."""
    named = {
        "branch": source.branch,
        "tag": source.tag,
        "path": source.path,
        "files": ", ".join(source.files),
        "profiles": ", ".join(source.profiles),
        "host keys": ", ".join(source.host_keys),
        "builder image": source.builder_image,
        "polled every": source.interval_ms and format_duration(source.interval_ms),
        "credentials in secret": source.credentials_secret,
        "variables in secret": source.env_secret,
    }
    return "; ".join(f"{name} {value}" for name, value in named.items() if value)


def _read(name: str) -> bytes:
    """Reads a file, or stdin for `-`, and raises if it exceeds the size limit."""
    if len(data := read_input(name, _FILE_BYTES_MAX + 1)) > _FILE_BYTES_MAX:
        raise usage(f"{name} is larger than {_FILE_BYTES_MAX >> 10} KiB")
    return data


def _stored(app: App, name: str) -> Any:
    """Returns the stored app, or an empty one with this name if there is none."""
    try:
        return STUB.get(app, app.namespace, name)
    except NotFound:
        return app_pb2.App(metadata={"namespace": app.namespace, "name": name})


def _put_request(item: app_pb2.App) -> app_pb2.PutAppRequest:
    return app_pb2.PutAppRequest(metadata=item.metadata, spec=item.spec)


def _write(app: App, item: app_pb2.App, request: app_pb2.PutAppRequest, written: dict[str, dict[str, bytes]]) -> None:
    """Writes the secrets and the app, and deletes the secrets that it no longer names."""
    name = item.metadata.name
    app.expects = lambda finding: finding.reason == Reason.SOURCE_DROPPED
    rpc.PutApp(app.client, app_pb2.PutAppRequest(metadata=item.metadata, spec=request.spec, dry_run=True))
    if foreign := [secret for secret in written if _is_own(app, name, secret) is False]:
        raise usage(f"secret {foreign[0]} exists, and `app follow` did not create it", "rename it, or the app")
    for secret, data in written.items():
        rpc.PutSecret(app.client, app_git.secret_request(item.metadata, secret, data))
    rpc.PutApp(app.client, request)
    if item.spec.git.webhook_secret and not request.spec.git.webhook_secret:
        webhooks.withdraw(app, name)
    for secret in _secrets(item.spec.git) - _secrets(request.spec.git):
        if _is_own(app, name, secret):
            delete = secret_pb2.DeleteSecretRequest(namespace=app.namespace, name=secret)
            rpc.DeleteSecret(app.client, delete)


def _has_username(app: App, secret: str) -> bool:
    """Returns whether the named secret exists and has a git username key."""
    found = kept_settings.stored(app, SECRETS, secret) if secret else None
    return found is not None and any(entry.key == git.USERNAME for entry in found.entries)


def _secrets(source: app_git_pb2.AppGitSource) -> set[str]:
    """Returns the names of the secrets that the source uses."""
    return {source.credentials_secret, source.env_secret, source.webhook_secret} - {""}


def _is_own(app: App, name: str, secret: str) -> bool | None:
    """Returns whether `app follow` created the secret for app `name`, or None if it does not exist."""
    with suppress(NotFound):
        found = rpc.GetSecret(app.client, secret_pb2.GetSecretRequest(namespace=app.namespace, name=secret))
        return bool(found.secret.metadata.labels.get(GIT_OF) == name)
    return None


def _credentials(address: git.Address, deploy_key: str, token_file: str, username: str | None) -> dict[str, bytes]:
    """Reads the deploy key or the token that the flags name, and returns it as a secret's entries."""
    if (deploy_key and address.scheme != "ssh") or (token_file and not address.scheme.startswith("http")):
        raise usage("--deploy-key is for an SSH URL, and --token-file for an HTTP URL", "use the other URL or flag")
    if username is not None and not token_file:
        raise usage("--username needs --token-file")
    if deploy_key:
        return {git.SSH_KEY: _checked_key(_read(deploy_key))}
    if not token_file:
        return {}
    if not (token := _read(token_file).strip()):
        raise usage("the token is empty")
    return {git.TOKEN: token} | ({git.USERNAME: username.encode()} if username else {})


def _checked_key(data: bytes) -> bytes:
    """Returns the private key serialized for storage. Raises if it is invalid or has a passphrase."""
    from cryptography.exceptions import UnsupportedAlgorithm
    from cryptography.hazmat.primitives import serialization

    for load in (serialization.load_ssh_private_key, serialization.load_pem_private_key):
        with suppress(ValueError, TypeError, UnsupportedAlgorithm):
            return app_git.serialized_key(load(data, None))
    raise usage("--deploy-key is not a private key without a passphrase", "leave it out, to get a new key")
