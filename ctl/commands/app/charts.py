"""Renders a Helm chart with the user's own `helm`."""

import os
import shutil
import subprocess
import sys
import tempfile
from collections.abc import Sequence
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path
from typing import TYPE_CHECKING, Final

from cloudless.api import rpc
from cloudless.api.v1 import app_pb2
from cloudless.ctl.app import App
from cloudless.ctl.resources.secret.resource import STUB as SECRETS
from cloudless.errors import FailedPrecondition, InvalidArgument, NotFound

if TYPE_CHECKING:
    from cloudless.manifest.foreign.helm import Name

RENDERED: Final = "rendered.yaml"


@dataclass(frozen=True, slots=True)
class Chart:
    reference: str  # a directory, an archive, REPOSITORY/NAME or a URL
    values: Sequence[str]  # files
    flags: Sequence[str]  # further flags of `helm template`


def render(app: App, name: str, chart: Chart) -> tuple[app_pb2.AppSource, list[Name]]:
    """Renders the chart. Returns the source, whose file RENDERED has the manifests, and the secrets that stay as
    stored."""
    from cloudless.manifest.foreign.helm import stable_release

    files = {f"values-{number}.yaml": _read(path) for number, path in enumerate(chart.values, 1)}
    with tempfile.TemporaryDirectory() as directory:  # a pipe can be read only once
        for file, data in files.items():
            (Path(directory) / file).write_bytes(data)
        arguments = [
            *chart.flags,
            *(f"--values={Path(directory) / file}" for file in files),
            "--",
            name,
            chart.reference,
        ]
        first, second = _template(app, arguments, quiet=False), _template(app, arguments, quiet=True)
    previous = _previous(app, name)
    release = stable_release(first, second, previous)
    # Its values are unknown here if `apply -f` created it, or if it outlived its app.
    stored = [resource for resource in release.new if resource[0] == "Secret" and _is_unknown(app, resource, previous)]
    if stored:
        release = stable_release(first, second, previous, without=frozenset(stored))
    for _, secret in stored:
        app.note(
            f"warning: secret/{secret} stays as it is, because the chart would generate new contents for it; "
            "to change it, give the chart its passwords"
        )
    arguments = [*chart.flags, *(f"--values={file}" for file in files)]
    origin = str(Path(chart.reference).resolve()) if Path(chart.reference).exists() else _public(chart.reference)
    files[RENDERED] = release.text.encode()
    return app_pb2.AppSource(type="helm", origin=origin, files=files, arguments=arguments), stored


def _public(reference: str) -> str:
    """Returns the chart's reference without a URL's credentials and query, because viewers see it as the origin."""
    scheme, separator, rest = reference.partition("?")[0].partition("://")
    host, slash, path = rest.partition("/")
    return scheme + separator + host.rpartition("@")[2] + slash + path


def _read(file: str) -> bytes:
    """Returns the bytes of the file, or of stdin for `-`; an OS error raises InvalidArgument."""
    try:
        return sys.stdin.buffer.read() if file == "-" else Path(file).read_bytes()
    except OSError as error:
        raise InvalidArgument(f"cannot read {file}: {error.strerror}", remedy="check --values") from None


def _template(app: App, arguments: Sequence[str], *, quiet: bool) -> str:
    """Runs `helm template` with the arguments, and returns the rendered manifests."""
    program = shutil.which("helm", path=app.environment.get("PATH"))
    if program is None:
        remedy = "install it: https://helm.sh/docs/intro/install/"
        raise FailedPrecondition("a chart needs `helm`, which is not on PATH", reason="HelmMissing", remedy=remedy)
    command = [program, "template", "--skip-tests", f"--namespace={app.namespace}", *arguments]
    done = subprocess.run(
        command, stdin=subprocess.DEVNULL, capture_output=True, env=os.environ | dict(app.environment)
    )
    for line in done.stderr.decode(errors="replace").splitlines() if done.returncode or not quiet else ():
        app.note(line)
    if done.returncode:
        remedy = "see its message above"
        raise InvalidArgument("helm could not render the chart; nothing was applied", reason="BadChart", remedy=remedy)
    return done.stdout.decode(errors="replace")


def _previous(app: App, name: str) -> str:
    """Returns the rendered manifests of the app's current Helm revision, or ""."""
    request = app_pb2.GetAppContentRequest(namespace=app.namespace, name=name)
    try:
        source = rpc.GetAppContent(app.client, request).content.source
    except NotFound:
        return ""
    except FailedPrecondition as error:
        if error.reason != "ContentMissing":
            raise
        return ""
    return str(source.files.get(RENDERED, b"").decode()) if source.type == "helm" else ""


def _is_unknown(app: App, secret: Name, previous: str) -> bool:
    """Returns whether the secret exists, and the previous revision does not have its values."""
    from cloudless.manifest.foreign.helm import resource_names

    with suppress(NotFound):
        SECRETS.get(app, app.namespace, secret[1])
        return secret not in resource_names(previous)
    return False
