"""Implements `secret update`, `secret history` and `secret rollback`."""

import re
from collections.abc import Mapping
from typing import Annotated, Final

import typer

from cloudless.api import rpc
from cloudless.api.v1 import secret_pb2
from cloudless.core.syntax import quantity
from cloudless.ctl.app import App
from cloudless.ctl.arguments import label_changes, usage
from cloudless.ctl.cli import options
from cloudless.ctl.cli.tree import command
from cloudless.ctl.commands import kept_settings
from cloudless.ctl.output import formats
from cloudless.ctl.output.times import age
from cloudless.ctl.resources.secret.resource import expiry, size

_DAY_MS: Final = 86_400_000
_VERSION_MAX: Final = 2**63 - 1
Name = Annotated[str, typer.Argument(metavar="NAME", autocompletion=options.names_of("secret"))]
Immutable = Annotated[bool, typer.Option("--immutable", help="Refuse all later changes, except to labels.")]
Expires = Annotated[
    str, typer.Option("--expires", metavar="WHEN", help="A duration (12h, 90d), an RFC 3339 time, or never.")
]


@command("update")
def update(
    app: App,
    *,
    name: Name,
    labels: Annotated[
        tuple[str, ...], typer.Option("--label", metavar="KEY=VALUE|KEY-", help="Set or remove a label; repeatable.")
    ] = (),
    audiences: Annotated[
        tuple[str, ...], typer.Option("--remove-audience", metavar="NAME", help="Remove an audience; repeatable.")
    ] = (),
    immutable: Immutable = False,
    expires: Expires = "",
) -> None:
    """Change a secret's settings and keep its values.

    Adding an audience requires the values: run `secret create` again.

    \b
    cloudlessctl secret update db --label team=billing --expires 30d
    cloudlessctl secret update db --remove-audience reports
    """
    if not (labels or audiences or immutable or expires):
        raise usage("no change was given", "give --label, --remove-audience, --immutable or --expires")
    change(app, name, labels=labels, audiences=audiences, immutable=immutable, expires=expires, data={})


def change(
    app: App,
    name: str,
    *,
    labels: tuple[str, ...],
    audiences: tuple[str, ...] = (),
    immutable: bool,
    expires: str,
    data: Mapping[str, bytes],
) -> None:
    """Updates a secret's settings and the keys of `data`, and keeps its other keys. `audiences` are removed."""
    set_labels, remove_labels = label_changes(labels)
    request = secret_pb2.UpdateSecretRequest(
        namespace=app.namespace,
        name=name,
        set_data=data,
        set_labels=set_labels,
        remove_labels=remove_labels,
        remove_audiences=audiences,
        immutable=immutable,
        expires_at_ms=expiry_ms(app, expires) if expires else None,
    )
    answer = rpc.UpdateSecret(app.client, request)
    app.print(f"secret/{name} {'configured' if answer.changed == 'updated' else answer.changed}")
    show_settings(app, answer.secret)


def kept_expiry_ms(app: App, secret: secret_pb2.Secret) -> int:
    """Returns the secret's expiry for its new values, or 0 with a warning if it has passed."""
    if 0 < secret.expires_at_ms <= app.clock.now_ms():
        app.note("warning: the secret had expired, and its new values never do; to change that, give --expires")
        return 0
    return int(secret.expires_at_ms)


def show_settings(app: App, secret: secret_pb2.Secret) -> None:
    """Shows the secret's audiences, expiry, immutability and labels."""
    readers = secret.audiences and f"only for {', '.join(secret.audiences)}"
    ends = secret.expires_at_ms and f"expires {expiry(secret.expires_at_ms, app.clock.now_ms())}"
    kept_settings.show(app, [readers, ends, secret.immutable and "immutable"], secret.metadata.labels)


@command("history")
def history(app: App, *, name: Name, format: options.DataOutput = "table") -> None:
    """List the kept versions of a secret, without their values.

    \b
    cloudlessctl secret history db
    """
    request = secret_pb2.ListSecretVersionsRequest(namespace=app.namespace, name=name)
    versions, now_ms = rpc.ListSecretVersions(app.client, request).versions, app.clock.now_ms()
    rows = [
        (
            item.version,
            age(item.updated_at_ms, now_ms),
            len(item.entries),
            size(item),
            ",".join(item.audiences) or "-",
            expiry(item.expires_at_ms, now_ms),
            item.restored_version or "-",
        )
        for item in versions
    ]
    header = ("VERSION", "CHANGED", "KEYS", "SIZE", "AUDIENCES", "EXPIRES", "RESTORES")
    formats.print_list(app, format, map(formats.plain, versions), header, rows)


@command("rollback")
def rollback(
    app: App,
    *,
    name: Name,
    version: Annotated[
        int, typer.Option("--to-version", metavar="N", min=0, max=_VERSION_MAX, help="0: the previous version.")
    ] = 0,
) -> None:
    """Restore an earlier version of a secret as a new version.

    The new version has the values, audiences and expiry of the earlier one.

    \b
    cloudlessctl secret rollback db
    cloudlessctl secret rollback db --to-version 3
    """
    request = secret_pb2.RollbackSecretRequest(namespace=app.namespace, name=name, version=version)
    secret = rpc.RollbackSecret(app.client, request).secret
    app.print(f"secret/{name} rolled back: version {secret.version} restores version {secret.restored_version}")


def expiry_ms(app: App, text: str) -> int:
    """Parses `--expires`; 0 means never."""
    from cloudless.core.rules.secret import EXPIRY_MS_MAX
    from cloudless.resources.secret.manifest import parse_time

    if text == "never":
        return 0
    try:
        days = re.fullmatch(r"([0-9]{1,6})d", text)
        time_ms: int | None = app.clock.now_ms() + (int(days[1]) * _DAY_MS if days else quantity.parse_duration(text))
    except quantity.QuantityError:
        time_ms = parse_time(text)
    if time_ms is None or time_ms > EXPIRY_MS_MAX:
        raise usage(f"--expires: {text[:80]!r} is not a duration or a time", "write 12h, 90d or 2030-01-31T12:00:00Z")
    return time_ms
