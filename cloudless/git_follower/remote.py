"""Reads a branch or tag of a repository over HTTP, SSH or git's own protocol."""

import errno
import re
from collections.abc import Iterator, Mapping
from contextlib import ExitStack, contextmanager
from pathlib import Path
from typing import Any, Final

import urllib3
from dulwich import client as git
from dulwich.errors import NotGitRepository
from dulwich.objects import Commit, Tag
from dulwich.repo import Repo

from cloudless.api.v1 import app_git_pb2
from cloudless.errors import CloudlessError, FailedPrecondition, InvalidArgument, Unavailable
from cloudless.git_follower.ssh import PinnedSsh
from cloudless.host.tls_clients import client_context
from cloudless.resources.app.git import SSH_KEY, TOKEN, USERNAME, Address, parse_url

TIMEOUT_S: Final = 30.0
_MESSAGE_MAX: Final = 400


class Remote:
    """Reads a remote repository. Methods raise Unavailable for anything that may pass without a new commit, such as a
    refused credential.

    `host_key` is the pinned fingerprint. If there is none, the first SSH connection sets it.
    """

    def __init__(self, source: app_git_pb2.AppGitSource, credentials: Mapping[str, bytes], host_key: str) -> None:
        self._source, self.host_key = source, host_key
        self._credentials = {key: value.decode(errors="replace").strip() for key, value in credentials.items()}
        name = f"refs/tags/{source.tag}" if source.tag else f"refs/heads/{source.branch}" if source.branch else "HEAD"
        self._ref: Any = name.encode()

    def head(self) -> str:
        """Returns the id of the commit that the branch or tag names."""
        with self._connected() as (client, path):
            refs = client.get_refs(path, ref_prefix=[self._ref]).refs
            self._target(refs)
            found = str((refs.get(self._ref + b"^{}") or refs[self._ref]).decode())
            if not re.fullmatch(r"[0-9a-f]{40}|[0-9a-f]{64}", found):
                raise InvalidArgument("the server sent an invalid commit id")
            return found

    def fetch(self, commit_id: str, directory: Path) -> tuple[Repo, Commit]:
        """Fetches the head without its history. Also raises FailedPrecondition, if the commit is unusable."""
        repository = Repo.init_bare(directory, mkdir=True)
        with self._connected() as (client, path):
            result = client.fetch(
                path, repository, lambda refs, depth=None: [self._target(refs)], depth=1, ref_prefix=[self._ref]
            )
            found = repository[self._target(result.refs)]
            while isinstance(found, Tag):
                found = repository[found.object[1]]
        if found.id.decode() != commit_id:
            raise Unavailable(f"{self._ref.decode()} has changed meanwhile", reason="HeadMoved")
        if not isinstance(found, Commit):
            raise FailedPrecondition(f"{self._ref.decode()} names no commit")
        return repository, found

    def _target(self, refs: Mapping[Any, Any]) -> Any:
        """Returns the object id of the followed ref. Raises InvalidArgument if `refs` lacks it."""
        if not refs.get(self._ref):
            what = f"tag {self._source.tag}" if self._source.tag else f"branch {self._source.branch}"
            raise InvalidArgument(f"the repository has no {what if self._ref != b'HEAD' else 'default branch'}")
        return refs[self._ref]

    @contextmanager
    def _connected(self) -> Iterator[tuple[Any, bytes]]:
        """Yields a git client and the repository's path, and translates their errors."""
        try:
            with ExitStack() as stack:
                address = parse_url(self._source.url)
                yield self._client(address, stack), address.path.encode()
        except MemoryError:
            raise
        except Exception as error:  # dulwich and paramiko raise many kinds for what a server can send
            if isinstance(error, OSError) and error.errno == errno.EFBIG:
                raise FailedPrecondition("the commit is too large to fetch") from None
            raise Unavailable(f"cannot fetch {self._source.url}: {self._explained(error)}") from None

    def _client(self, address: Address, stack: ExitStack) -> object:
        """Returns a dulwich client for the address's scheme with its credentials, closed by the stack."""
        if address.scheme == "git":
            return git.TCPGitClient(address.host, address.port, timeout=TIMEOUT_S)
        if address.scheme == "ssh":
            ssh = PinnedSsh(self._credentials.get(SSH_KEY, ""), self._check_host, timeout_s=TIMEOUT_S)
            stack.callback(lambda: ssh.close())
            return git.SSHGitClient(address.host, address.port, address.user, vendor=ssh)
        token = self._credentials.get(TOKEN)
        # GitHub, GitLab and Gitea accept an access token with any user name.
        user = (self._credentials.get(USERNAME) or address.user or "git") if token else None
        headers = {"User-Agent": git.default_user_agent_string()}
        pool = stack.enter_context(urllib3.PoolManager(headers=headers, ssl_context=client_context()))
        return git.Urllib3HttpGitClient(
            address.origin, pool_manager=pool, username=user, password=token, timeout=TIMEOUT_S
        )

    def _check_host(self, fingerprint: str) -> None:
        """Pins the server's host key. Raises InvalidArgument if another key is pinned."""
        pinned = list(self._source.host_keys) or [self.host_key or fingerprint]
        if fingerprint not in pinned:
            remedy = "if the server's key was replaced, give the new fingerprint with --host-key"
            raise InvalidArgument(f"the server's host key is {fingerprint}, not {pinned[0]}", remedy=remedy)
        self.host_key = fingerprint

    def _explained(self, error: Exception) -> str:
        """Returns a short message for a fetch error, with credentials redacted."""
        if isinstance(error, git.HTTPUnauthorized):
            return "the server refused the token" if TOKEN in self._credentials else "it needs a token (--token-file)"
        if isinstance(error, NotGitRepository):
            return "there is no such repository, or it needs other credentials"
        cause = getattr(error.__cause__, "reason", None) or error  # urllib3 wraps it after its retries
        text = str(cause) if isinstance(cause, CloudlessError) else re.sub(r"^\w+\(.*?\): ", "", str(cause))
        for secret in filter(None, (self._credentials.get(TOKEN), self._credentials.get(SSH_KEY))):
            text = text.replace(secret, "[redacted]")
        return text[:_MESSAGE_MAX] or type(error).__name__
