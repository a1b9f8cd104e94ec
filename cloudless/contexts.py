"""Reads and writes the contexts file, which lists a user's fabrics and credentials in the manner of a kubeconfig.

    current-context: home
    contexts:
      - name: home
        coordinators: [192.0.2.10:8443]
        trust-domain: cloudless.local
        namespace: default
        user: admin
        certificate: |        # PEM: the user's certificate and its intermediate
        key: |                # PEM
        bundle: |             # PEM: the root
        not-before: 1767225600000   # of the certificate, wall clock ms; written by programs that have parsed it
        expires-at: 1769817600000

A context can have a bearer token in place of `certificate` and `key`: `token`, or `token-file` with its path.

The file is `$CLOUDLESS_CONFIG`, or else `~/.config/cloudless/config.yaml`. It has mode 0600 because it holds private
keys. Values are immutable: `merge`, `add`, `use`, `rename` and `delete` return a new object, and `save` writes it
atomically. `update` changes and saves the file's current contents, for programs that store something as a side effect.
"""

from __future__ import annotations

import dataclasses
import os
import stat
from collections.abc import Callable, Mapping
from dataclasses import dataclass
from pathlib import Path

import yaml

from cloudless.errors import AlreadyExists, InvalidArgument, NotFound
from cloudless.host import portable
from cloudless.host.files import make_private_directory, write_private
from cloudless.identity import bearer
from cloudless.identity.credentials import Credentials, renew_at_ms
from cloudless.identity.spiffe import USER, SpiffeId
from cloudless.yamlfile import loader
from cloudless.yamlfile.document import decimal, load_document

MAX_BYTES = 4 * 2**20
_LOCK_TIMEOUT_S = 1.0
_TEXTS = ("name", "trust-domain", "namespace", "user", "certificate", "key", "bundle", "token", "token-file")
_TIMES = ("not-before", "expires-at")
_TIME_MAX_MS = 253_402_300_799_999  # the end of the year 9999


@dataclass(frozen=True, slots=True)
class Context:
    """Describes one user's access to one fabric. `coordinators` are the host:port addresses of mTLS listeners, tried in
    order. `certificate`, `key` and `bundle` are PEM. `not_before_ms` and `expires_at_ms` are the certificate's validity
    in wall-clock ms; both are 0 until it has been parsed. `token_file` takes precedence over `token`, and both over the
    certificate."""

    name: str
    coordinators: tuple[str, ...] = ()
    trust_domain: str = ""
    namespace: str = "default"
    user: str = ""
    certificate: str = dataclasses.field(default="", repr=False)
    key: str = dataclasses.field(default="", repr=False)
    bundle: str = dataclasses.field(default="", repr=False)
    not_before_ms: int = 0
    expires_at_ms: int = 0
    token: str = dataclasses.field(default="", repr=False)
    token_file: str = ""

    @property
    def has_token(self) -> bool:
        return bool(self.token or self.token_file)

    @property
    def is_from_login(self) -> bool:
        """Returns whether `cloudlessctl login` wrote this context. The name of a certificate's user has no slash."""
        return self.user.startswith(("oidc/", "ci/", "user/"))

    def bearer_token(self) -> str:
        """Returns the token, read from its file on each call. Raises InvalidArgument with reason `BadToken`."""
        if self.token_file:
            return bearer.read_token(self.token_file)
        return bearer.checked(self.token, f"context {self.name!r}")

    def with_token(self, token: str) -> Context:
        """Returns a copy with this token as the only credential."""
        return dataclasses.replace(
            self, certificate="", key="", not_before_ms=0, expires_at_ms=0, token=token, token_file=""
        )

    def anonymous_credentials(self) -> Credentials:
        """Returns credentials that only verify the coordinator, as a login needs. Raises as `credentials`."""
        if not self.bundle.startswith("-----BEGIN ") or not self.bundle.isascii():
            raise _bad(f"context {self.name!r}: its bundle is not in PEM format")
        return Credentials(
            self.trust_domain, SpiffeId(self.trust_domain, USER, "anonymous"), b"", b"", self.bundle.encode()
        )

    def credentials(self) -> Credentials:
        """Returns the credentials for a channel, without parsing the certificate. Raises InvalidArgument with reason
        `BadContext` or `BadToken`."""
        if self.has_token:
            self.bearer_token()
            return dataclasses.replace(self.anonymous_credentials(), token=self.bearer_token)
        if self.is_from_login:
            raise InvalidArgument(
                f"context {self.name!r} is logged out", reason="BadContext", remedy="run `cloudlessctl login`"
            )
        for what, value in (("certificate", self.certificate), ("key", self.key), ("bundle", self.bundle)):
            if not value.startswith("-----BEGIN ") or not value.isascii():
                raise _bad(f"context {self.name!r}: its {what} is not in PEM format")
        return Credentials(
            trust_domain=self.trust_domain,
            spiffe_id=SpiffeId(self.trust_domain, USER, self.user),
            key_pem=self.key.encode(),
            chain_pem=self.certificate.encode(),
            bundle_pem=self.bundle.encode(),
            expires_at_ms=self.expires_at_ms,
            not_before_ms=self.not_before_ms,
        )

    def is_replaced_by(self, other: Context) -> bool:
        """Returns whether `other` may replace this context: it has the same user, and its bundle shares a root. During
        a CA rotation, a fabric has two roots."""
        return self.user == other.user and not _roots(self.bundle).isdisjoint(_roots(other.bundle))

    def renew_at_ms(self) -> int:
        """Returns the wall-clock ms at which two thirds of the certificate's lifetime have passed; 0 if unknown."""
        return renew_at_ms(not_before_ms=self.not_before_ms, expires_at_ms=self.expires_at_ms)


@dataclass(frozen=True, slots=True)
class Contexts:
    """Holds the contents of the contexts file. `current` is "" or the name of one of `contexts`, whose names are
    unique. `warning` is a message for the user if others can read the file, else empty."""

    current: str = ""
    contexts: tuple[Context, ...] = ()
    warning: str = ""

    def get(self, name: str = "") -> Context:
        """Returns the context of this name, or the current one. Raises NotFound (`NoContext`, `ContextNotFound`)."""
        wanted = name or self.current
        if not self.contexts:
            raise NotFound(
                f"there is no context {name!r}: none has been imported yet" if name else "there is no context yet",
                reason="ContextNotFound" if name else "NoContext",
                remedy=first_steps(os.environ),
            )
        if not wanted:
            raise NotFound(
                "no context is selected",
                reason="NoContext",
                remedy="select one with `cloudlessctl config use-context NAME`, or pass --context",
            )
        for context in self.contexts:
            if context.name == wanted:
                return context
        known = ", ".join(context.name for context in self.contexts) or "none"
        raise NotFound(f"there is no context {wanted!r}", reason="ContextNotFound", remedy=f"known: {known}")

    def merge(self, context: Context, *, make_current: bool = False) -> Contexts:
        """Returns a copy with this context added, replacing any of the same name. It becomes current with
        `make_current`, or if none is current."""
        if any(known.name == context.name for known in self.contexts):
            every = tuple(context if known.name == context.name else known for known in self.contexts)
        else:
            every = (*self.contexts, context)
        current = context.name if make_current or not self.current else self.current
        return dataclasses.replace(self, current=current, contexts=every)

    def add(self, context: Context, *, make_current: bool = False) -> Contexts:
        """Returns a copy with an imported context merged in. It replaces a context of the same name only if user and
        fabric match, because the old key may have no other copy. Raises AlreadyExists with reason `ContextExists`."""
        for known in self.contexts:
            if known.name == context.name and not known.is_replaced_by(context):
                whose = f"user ({known.user})" if known.user != context.user else "fabric"
                raise AlreadyExists(
                    f"the context {known.name!r} already exists for another {whose}",
                    reason="ContextExists",
                    remedy=f"rename yours first: `cloudlessctl config rename-context {known.name} NAME`",
                )
        return self.merge(context, make_current=make_current)

    def name_for(self, context: Context) -> str:
        """Returns a name that `add` accepts: the context's own, with the lowest free numeric suffix if needed."""
        others = {known.name for known in self.contexts if not known.is_replaced_by(context)}
        numbered = (f"{context.name}-{number}" for number in range(2, len(others) + 3))
        return next(name for name in (context.name, *numbered) if name not in others)

    def rename(self, name: str, new_name: str) -> Contexts:
        """Returns a copy with a context renamed. Raises NotFound, and AlreadyExists with reason `ContextExists`."""
        renamed = dataclasses.replace(self.get(name), name=new_name)
        if any(context.name == new_name != name for context in self.contexts):
            raise AlreadyExists(
                f"the context {new_name!r} already exists", reason="ContextExists", remedy="choose another name"
            )
        every = tuple(renamed if context.name == name else context for context in self.contexts)
        return dataclasses.replace(self, current=new_name if self.current == name else self.current, contexts=every)

    def use(self, name: str) -> Contexts:
        """Returns a copy with this context as the current one. Raises NotFound with reason `ContextNotFound`."""
        return dataclasses.replace(self, current=self.get(name).name)

    def delete(self, name: str) -> Contexts:
        """Returns a copy without this context. If it was current, none is current afterwards. Raises NotFound."""
        gone = self.get(name).name
        left = tuple(context for context in self.contexts if context.name != gone)
        return dataclasses.replace(self, current="" if self.current == gone else self.current, contexts=left)

    def save(self, path: Path) -> None:
        """Writes the file atomically with mode 0600, creating its directory. Raises OSError."""
        if not path.parent.exists():
            make_private_directory(path.parent)
        write_private(path, encode(self))


def _roots(bundle: str) -> frozenset[str]:
    """Returns the certificates of a bundle, each as its text without whitespace."""
    return frozenset("".join(part.split()) for part in bundle.split("-----BEGIN") if part.strip())


def first_steps(environment: Mapping[str, str]) -> str:
    """Returns the hint for a client that has no fabric."""
    as_root = (
        "root has its own contexts, so first try this without sudo. Otherwise, " if "SUDO_USER" in environment else ""
    )
    return (
        f"{as_root}make this computer a fabric with `cloudlessctl start`, or a server with `cloudlessctl machine init "
        "USER@HOST`; if you have a fabric, `cloudlessctl config import --help` explains how to connect to it"
    )


def default_path(environment: Mapping[str, str]) -> Path:
    """Returns `$CLOUDLESS_CONFIG`, else `cloudless/config.yaml` in `$XDG_CONFIG_HOME` or `~/.config`."""
    if named := environment.get("CLOUDLESS_CONFIG", ""):
        return Path(named).expanduser()
    base = environment.get("XDG_CONFIG_HOME", "")
    return (Path(base) if base else Path("~/.config").expanduser()) / "cloudless" / "config.yaml"


def select(
    stored: Callable[[], Contexts], environment: Mapping[str, str], *, name: str = "", token_file: str = ""
) -> Context:
    """Returns the context that a program uses: the stored one of this name, or the current one.

    `token_file`, else `CLOUDLESS_TOKEN`, else `CLOUDLESS_TOKEN_FILE` replaces its credential. With such a token,
    `CLOUDLESS_API` and no `name`, no stored context is needed: `CLOUDLESS_API` has the addresses, separated by commas,
    `CLOUDLESS_CA_FILE` the trust bundle, and `CLOUDLESS_TRUST_DOMAIN` the trust domain. A replica with a service
    account has these variables. Raises NotFound, InvalidArgument.
    """
    token = "" if token_file else environment.get("CLOUDLESS_TOKEN", "")
    if token:
        token = bearer.checked(token, "CLOUDLESS_TOKEN")
    elif not (token_file := token_file or environment.get("CLOUDLESS_TOKEN_FILE", "")):
        return stored().get(name)
    elif not Path(token_file).expanduser().is_file():  # a pipe can be read only once
        token, token_file = bearer.read_token(token_file), ""
    context = _from_environment(environment) if environment.get("CLOUDLESS_API") and not name else stored().get(name)
    return dataclasses.replace(context.with_token(token), token_file=token_file)


def _from_environment(environment: Mapping[str, str]) -> Context:
    """Builds a context without credentials from the CLOUDLESS_* variables and the CA file."""
    try:
        with Path(environment.get("CLOUDLESS_CA_FILE", "")).expanduser().open("rb") as file:
            bundle = file.read(MAX_BYTES).decode("latin-1")
    except OSError:
        raise InvalidArgument(
            "CLOUDLESS_API is set, but CLOUDLESS_CA_FILE does not name a readable file",
            reason="BadContext",
            remedy="set it to a file with the fabric's trust bundle, which `cloudlessctl cluster ca bundle` prints",
        ) from None
    return Context(
        name="environment",
        coordinators=tuple(environment["CLOUDLESS_API"].replace(",", " ").split()),
        trust_domain=environment.get("CLOUDLESS_TRUST_DOMAIN") or "cloudless.local",
        namespace=environment.get("CLOUDLESS_NAMESPACE") or "default",
        bundle=bundle,
    )


def load(path: Path) -> Contexts:
    """Reads the contexts file; a missing file has no contexts. Raises InvalidArgument with reason `BadContextsFile`,
    naming the file and the problem."""
    try:
        with path.open("rb") as file:
            mode = stat.S_IMODE(os.fstat(file.fileno()).st_mode)
            data = file.read(MAX_BYTES + 1)
    except FileNotFoundError:
        return Contexts()
    except OSError as error:
        raise _bad(f"cannot read {path}: {error.strerror}") from None
    contexts = decode(data, source=str(path))
    if mode & 0o077 and portable.POSIX:
        warning = f"{path} holds private keys and has mode {mode:04o}: run `chmod 600 {path}`"
        contexts = dataclasses.replace(contexts, warning=warning)
    return contexts


def update(path: Path, change: Callable[[Contexts], Contexts | None]) -> None:
    """Reads, changes and atomically saves the file under a lock that excludes other `update` calls. `change` returns
    the new contents, or None to leave the file alone. Raises as `load` and `save` do, and BlockingIOError if another
    update holds the lock for more than a second."""
    import filelock  # slow to import, and most commands only read

    path.parent.stat()  # the library would create a missing directory
    try:
        with filelock.FileLock(lock_path(path), timeout=_LOCK_TIMEOUT_S):
            changed = change(load(path))
            if changed is not None:
                changed.save(path)
    except filelock.Timeout:
        raise BlockingIOError(f"{path} is locked") from None


def lock_path(path: Path) -> Path:
    return path.with_name(f".{path.name}.lock")


def encode(contexts: Contexts) -> bytes:
    document = {
        "current-context": contexts.current,
        "contexts": [
            {
                "name": context.name,
                "coordinators": list(context.coordinators),
                "trust-domain": context.trust_domain,
                "namespace": context.namespace,
                "user": context.user,
                "certificate": context.certificate,
                "key": context.key,
                "bundle": context.bundle,
                **({"token": context.token} if context.token else {}),
                **({"token-file": context.token_file} if context.token_file else {}),
                **({"not-before": context.not_before_ms} if context.not_before_ms else {}),
                **({"expires-at": context.expires_at_ms} if context.expires_at_ms else {}),
            }
            for context in contexts.contexts
        ],
    }
    return yaml.dump(document, Dumper=_Dumper, sort_keys=False, allow_unicode=True).encode("utf-8", "surrogatepass")


def decode(data: bytes, *, source: str) -> Contexts:
    """Parses the bytes of a contexts file. Raises InvalidArgument with reason `BadContextsFile`."""
    if len(data) > MAX_BYTES:
        raise _bad(f"{source} is longer than {MAX_BYTES} bytes")
    try:
        document = load_document(data, source)
    except ValueError as error:
        raise _bad(str(error)) from None
    if document is None:
        return Contexts()
    fields = _fields(document, ("current-context", "contexts"), source)
    entries = _items(fields.get("contexts"), f"{source}: contexts must be a list")
    contexts = tuple(_context(entry, f"{source}: contexts[{at}]") for at, entry in enumerate(entries))
    names = [context.name for context in contexts]
    for name in names:
        if names.count(name) > 1:
            raise _bad(f"{source}: two contexts are named {name!r}")
    current = _text(fields.get("current-context"), f"{source}: current-context must be a string")
    if current and current not in names:
        raise _bad(f"{source}: current-context {current!r} is not among the contexts")
    return Contexts(current, contexts)


class _Dumper(getattr(yaml, "CSafeDumper", yaml.SafeDumper)):  # type: ignore[misc]
    """Writes certificates as readable block scalars."""


def _represent_str(dumper: _Dumper, value: str) -> object:
    style = "|" if value.startswith("-----BEGIN ") else None
    return dumper.represent_scalar("tag:yaml.org,2002:str", value, style=style)


_Dumper.add_representer(str, _represent_str)


def _context(entry: loader.Node, place: str) -> Context:
    """Parses one entry of the contexts file. `place` names it in errors."""
    fields = _fields(entry, (*_TEXTS, *_TIMES, "coordinators"), place)
    texts = {field: _text(fields.get(field), f"{place}.{field} must be a string") for field in _TEXTS}
    if not texts["name"]:
        raise _bad(f"{place} has no name")
    times = {
        field: _time_ms(fields.get(field), f"{place}.{field} must be milliseconds since the epoch") for field in _TIMES
    }
    refusal = f"{place}.coordinators must be a list of addresses"
    addresses = _items(fields.get("coordinators"), refusal)
    if any(map(_is_null, addresses)):
        raise _bad(refusal)
    coordinators = [_text(address, refusal) for address in addresses]
    return Context(
        name=texts["name"],
        coordinators=tuple(coordinators),
        trust_domain=texts["trust-domain"],
        namespace=texts["namespace"] or "default",
        user=texts["user"],
        certificate=texts["certificate"],
        key=texts["key"],
        bundle=texts["bundle"],
        not_before_ms=times["not-before"],
        expires_at_ms=times["expires-at"],
        token=texts["token"],
        token_file=texts["token-file"],
    )


def _fields(node: loader.Node, known: tuple[str, ...], place: str) -> dict[str, loader.Node]:
    """Returns the non-null fields of a YAML mapping. Raises InvalidArgument for an unknown field."""
    if not isinstance(node, loader.Mapping):
        raise _bad(f"{place} must be a mapping")
    for key in node.items:
        if key not in known:
            raise _bad(f"{place}: unknown field {key!r}")
    return {key: value for key, value in node.items.items() if not _is_null(value)}


def _is_null(node: loader.Node) -> bool:
    return isinstance(node, loader.Scalar) and node.kind == "null"


def _items(node: loader.Node | None, refusal: str) -> list[loader.Node]:
    """Returns the items of a YAML list, or none for None. Raises with the message `refusal` for other nodes."""
    if node is not None and not isinstance(node, loader.Sequence):
        raise _bad(refusal)
    return [] if node is None else node.items


def _text(node: loader.Node | None, refusal: str) -> str:
    """Returns the text of a YAML scalar, or "" for None. Raises with the message `refusal` for other nodes."""
    if node is not None and not isinstance(node, loader.Scalar):
        raise _bad(refusal)
    return "" if node is None else node.text


def _time_ms(node: loader.Node | None, refusal: str) -> int:
    """Returns the node's integer time, or 0 if it is absent; raises `refusal` if it is invalid."""
    try:
        time_ms = int(decimal(_text(node, refusal) or "0"))
    except ValueError:
        raise _bad(refusal) from None
    if not 0 <= time_ms <= _TIME_MAX_MS:
        raise _bad(refusal)
    return time_ms


def _bad(message: str) -> InvalidArgument:
    """Returns the InvalidArgument error for a bad context or contexts file."""
    reason = "BadContext" if message.startswith("context ") else "BadContextsFile"
    return InvalidArgument(message, reason=reason, remedy="correct the file, or ask an administrator for a new one")
