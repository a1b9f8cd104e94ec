"""Defines and validates the repository that an app follows. Each `App` class mirrors its message in app_git.proto."""

from __future__ import annotations

import dataclasses
import posixpath
import re
from collections.abc import Iterator, Mapping
from typing import TYPE_CHECKING, Annotated, Final, NamedTuple

from cloudless.core.fields import Declared, quantity
from cloudless.core.quick import quick_frozen
from cloudless.core.rules.image import is_image_reference
from cloudless.core.since import Since
from cloudless.core.syntax.labels import is_dns_name
from cloudless.core.violations import Violation
from cloudless.errors import InvalidArgument
from cloudless.resources.app.updates import BUSY

if TYPE_CHECKING:
    from cloudless.api.v1 import app_git_pb2

# The phases of a commit.
FETCHING: Final = "Fetching"
BUILDING: Final = "Building"
WAITING: Final = "Waiting"
FAILED: Final = "Failed"
APPLIED: Final = "Applied"
# The keys of the secrets.
TOKEN: Final = "token"  # noqa: S105
USERNAME: Final = "username"
SSH_KEY: Final = "ssh-privatekey"
ENV: Final = ".env"
WEBHOOK: Final = "webhook"
ENV_FILE: Final = ".env.follow"  # in a revision's source: the part of .env that came from the secret

INTERVAL_MS: Final = 60_000
NOTIFY_GAP_MS: Final = 10_000  # between two webhook calls that cause a poll
BUILDER_IMAGE: Final = "quay.io/buildah/stable:latest"
_INTERVALS_MS: Final = range(1000, 86_400_001)
_ITEMS_MAX: Final = 16

_AUTHORITY: Final = r"(?:(?P<user>[\w.+-]{1,100})@)?(?P<host>[A-Za-z0-9][\w.-]{0,252}|\[[0-9A-Fa-f:.]{2,45}\])"
_PATH: Final = r"[\w.~%+@/-]{1,500}"
_URL: Final = re.compile(rf"(?P<scheme>https?|ssh|git)://{_AUTHORITY}(?::(?P<port>\d{{1,5}}))?(?P<path>/{_PATH})", re.A)
_SCP: Final = re.compile(rf"{_AUTHORITY}:(?P<path>(?!-|//){_PATH})", re.A)
_REF: Final = re.compile(r"(?!-|/|.*\.\.|.*@\{)[^\x00-\x20\x7f~^:?*\[\\]{1,200}")
_FINGERPRINT: Final = re.compile(r"SHA256:[A-Za-z0-9+/]{43}")


@quick_frozen
class AppGitSource:
    url: str = ""
    branch: str = ""
    tag: str = ""
    path: str = ""
    files: tuple[str, ...] = ()
    profiles: tuple[str, ...] = ()
    interval_ms: int = quantity("duration", key="interval")
    credentials_secret: str = ""
    env_secret: str = ""
    host_keys: tuple[str, ...] = ()
    webhook_secret: str = ""
    builder_image: str = ""


@quick_frozen
class AppCommit:
    id: str = ""
    subject: str = ""
    author: str = ""


@quick_frozen
class AppGitState:
    owner: str = ""
    role: str = ""
    env_version: str = ""
    epoch: int = 0
    commit: AppCommit = AppCommit()
    phase: str = ""
    message: str = ""
    changed_at_ms: int = 0
    fetch_error: str = ""
    blocked: str = ""
    approved: str = ""
    host_key: str = ""
    notified_at_ms: int = 0
    images: Mapping[str, str] = dataclasses.field(default_factory=dict)
    pushed: Annotated[bool, Since(18)] = False
    unapplied_files: Annotated[str, Since(18)] = ""
    unapplied_onto: Annotated[str, Since(18)] = ""
    build_for: Annotated[Mapping[str, str], Since(18)] = dataclasses.field(default_factory=dict)
    effects: Annotated[tuple[str, ...], Since(19)] = ()


NOT_PUSHED: Final = "is not in its registry, so the commit waits"
WOULD_NOT_START: Final = "would not start"
_DELAYS: Final = {
    WOULD_NOT_START: "it is tried again; provide what is missing, or push a fix",
    BUSY: "the commit is applied after the update",
    NOT_PUSHED: "push the image, or a fix",
}

SPEC_DOCS: Final[dict[str, Declared | str]] = {
    "url": "The repository: https://HOST/PATH, git@HOST:PATH, or a URL with ssh, http or git.",
    "branch": Declared(
        "The branch to follow. Default: the repository's default branch.",
        if_empty="the default branch is followed, unless there is a tag",
    ),
    "tag": "The tag to follow, instead of a branch.",
    "path": "The project's directory in the repository. Default: its top.",
    "files": Declared(
        "Compose files or manifests in that directory. Default: its Compose project, or else all its manifests.",
        if_empty="the directory's Compose project or manifests apply",
    ),
    "profiles": "The Compose profiles to enable.",
    "interval_ms": Declared("The time between two polls, from 1s to 24h. Default: 1m.", if_empty="the interval is 1m"),
    "credentials_secret": "A secret with the key `token`, and optionally `username`; for SSH, with `ssh-privatekey`.",
    "env_secret": "A secret whose key `.env` is appended to the project's .env file.",
    "host_keys": Declared(
        "The SHA256 fingerprints of the SSH server. Default: the first key that it presents is pinned.",
        if_empty="the first key that the server presents is pinned",
    ),
    "webhook_secret": "A secret whose key `webhook` signs the calls of the webhook. Without it, the app has none.",
    "builder_image": Declared(
        f"The image that runs `build:`. It needs sh and buildah. Default: {BUILDER_IMAGE}.",
        if_empty="the default image applies",
    ),
}


class Address(NamedTuple):
    scheme: str
    user: str | None
    host: str
    port: int | None
    path: str

    @property
    def origin(self) -> str:
        host = f"[{self.host}]" if ":" in self.host else self.host
        return f"{self.scheme}://{host}" + (f":{self.port}" if self.port else "")


def parse_url(url: str) -> Address:
    """Parses a repository's URL or scp-style address. Raises InvalidArgument, which does not quote it: it may have a
    password."""
    parts = match.groupdict() if (match := _URL.fullmatch(url) or _SCP.fullmatch(url)) else {}
    if not parts or int(parts.get("port") or 1) not in range(1, 65536):
        remedy = "write https://HOST/PATH or git@HOST:PATH; a token belongs in a secret (--token-file)"
        raise InvalidArgument("this is not the URL of a repository, or it has a password", remedy=remedy)
    port = int(parts["port"]) if parts.get("port") else None
    return Address(parts.get("scheme", "ssh"), parts["user"], parts["host"].strip("[]"), port, parts["path"])


def troubles(git: app_git_pb2.AppGitState | AppGitState, app: str) -> Iterator[tuple[str, str, str]]:
    """Yields the reason, cause and next step of what keeps a commit from being applied. `git` is an `AppGitState` or
    its message, and `app` names the app on a command line."""
    commit = git.commit.id[:12]
    if git.blocked:
        yield "NotFollowing", git.blocked, f"see `cloudlessctl describe app {app}`"
    elif git.fetch_error:
        step = f"it is tried again; to change the URL or credentials, use `cloudlessctl app follow {app}`"
        yield "SyncFailing", git.fetch_error, next((v for k, v in _DELAYS.items() if k in git.fetch_error), step)
    if git.phase == FAILED:
        step = f"push a fix, or try again with `cloudlessctl app sync {app}`"
        yield "CommitFailed", f"commit {commit} failed: {git.message}", step
    elif git.phase == WAITING:
        step = f"push a fix, or accept that with `cloudlessctl app approve {app} {commit}`"
        yield "CommitWaiting", f"commit {commit} waits for approval, because with it: {git.message}", step


def git_violations(source: AppGitSource) -> Iterator[Violation]:
    for key, message, remedy in _faults(source):
        yield Violation(f"spec.git.{key}", message, remedy)


def _faults(source: AppGitSource) -> Iterator[tuple[str, str, str]]:
    """Yields the key, message and remedy of each invalid field of a git source."""
    try:
        address = parse_url(source.url)
    except InvalidArgument as error:
        yield "url", error.message, error.remedy
    else:
        if address.scheme != "ssh" and address.user:  # it is usually a token
            yield "url", "only an SSH URL can have a user", "put `token` and `username` in the credentials secret"
    if source.branch and source.tag:
        yield "tag", "an app follows a branch or a tag", "remove one of the two"
    for key, name in (("branch", source.branch), ("tag", source.tag)):
        if name and not _REF.fullmatch(name):
            yield key, f"{name[:80]!r} is not the name of a {key}", "write one name, without a pattern"
    for key, items in (("files", source.files), ("profiles", source.profiles), ("hostKeys", source.host_keys)):
        if len(items) > _ITEMS_MAX or not all(0 < len(item) <= 300 for item in items):
            yield key, "the list is too long, or has an empty item", f"use up to {_ITEMS_MAX} of 1 to 300 characters"
    files = (("files", posixpath.join(source.path, file)) for file in source.files)
    for key, path in (("path", source.path), *files):
        if path.startswith("/") or len(path) > 600 or "\0" in path or posixpath.normpath(path).split("/")[0] == "..":
            yield key, f"{path[:80]!r} is not a path in the repository", "write a relative path"
    if source.interval_ms and source.interval_ms not in _INTERVALS_MS:
        yield "interval", "the interval is out of range", "use 1s to 24h"
    secrets = {"credentials": source.credentials_secret, "env": source.env_secret, "webhook": source.webhook_secret}
    for key, name in secrets.items():
        if name and not is_dns_name(name):
            yield f"{key}Secret", "this is not the name of a secret", "use a-z, 0-9, - and ."
    if not all(map(_FINGERPRINT.fullmatch, source.host_keys)):
        yield "hostKeys", "this is not a fingerprint", "write SHA256:..., as `ssh-keygen -lf` prints it"
    if source.builder_image and not is_image_reference(source.builder_image):
        yield "builderImage", "this is not an image reference", f"write it like {BUILDER_IMAGE}"
