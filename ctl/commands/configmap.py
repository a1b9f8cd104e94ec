"""Implements `configmap`, which creates config maps from files and literals, and shows and deletes them."""

import base64
from collections.abc import Iterator
from pathlib import Path
from typing import Annotated

import typer

from cloudless.ctl.app import App
from cloudless.ctl.arguments import read_input, usage
from cloudless.ctl.cli import options
from cloudless.ctl.cli.tree import command, group
from cloudless.ctl.commands import delete as delete_
from cloudless.ctl.commands import describe as describe_
from cloudless.ctl.commands import get as get_
from cloudless.ctl.commands import kept_settings
from cloudless.ctl.resources.configmap.resource import STUB
from cloudless.errors import InvalidArgument

configmap = group("configmap", "Manage config maps.")


@command("create")
def create(
    app: App,
    *,
    name: Annotated[str, typer.Argument(metavar="NAME")],
    files: Annotated[
        tuple[str, ...],
        typer.Option(
            "--from-file",
            metavar="[KEY=]PATH",
            help="Read a value from a file or stdin (KEY=-), or one from each file of a directory; repeatable.",
        ),
    ] = (),
    literals: Annotated[
        tuple[str, ...], typer.Option("--from-literal", metavar="KEY=VALUE", help="Set one value; repeatable.")
    ] = (),
    lists: Annotated[
        tuple[str, ...], typer.Option("--from-env-file", metavar="FILE", help="Read KEY=VALUE lines; repeatable.")
    ] = (),
    immutable: Annotated[bool, typer.Option("--immutable", help="Refuse later changes of the values.")] = False,
    labels: Annotated[tuple[str, ...], options.label("config map")] = (),
    replace: kept_settings.Replace = False,
) -> None:
    """Create a config map, or set some of its values. Its other keys stay.

    A workload reads them as files from a volume such as `{name: conf, configMap: {name: web}}`, or as variables with
    `envFrom: [{configMapRef: {name: web}}]`. Mounted files follow changes. Use a secret for passwords. Labels
    stay, unless --label changes them or KEY- removes them.

    \b
    cloudlessctl configmap create web --from-file nginx.conf --from-file site.conf=prod/site.conf
    cloudlessctl configmap create settings --from-literal LOG_LEVEL=info --from-env-file app.env
    """
    from cloudless.core.spec import Metadata
    from cloudless.resources.configmap.manifest import ConfigMapManifest
    from cloudless.resources.configmap.model import ConfigMapSpec

    if not (files or literals or lists):
        raise usage("no values were given", "give --from-file, --from-literal or --from-env-file")
    if sum(file.endswith("=-") or file == "-" for file in files) + lists.count("-") > 1:
        raise usage("only one value can be read from stdin")
    text: dict[str, str] = {}
    binary: dict[str, str] = {}
    for key, value in _values(files, literals, lists):
        if key in text or key in binary:
            raise usage(f"the key {key[:80]!r} is given twice", "remove one, or rename it with --from-file KEY=FILE")
        try:
            text[key] = value.decode()
        except UnicodeDecodeError:
            binary[key] = base64.b64encode(value).decode()
    before = kept_settings.stored(app, STUB, name)
    metadata = Metadata(name, app.namespace, kept_settings.labels_after(before, labels))
    immutable = immutable or bool(before and before.spec.immutable)
    others = {*before.spec.data, *before.spec.binary_data} - {*text, *binary} if before else set()
    if others and not replace:
        text |= {key: value for key, value in before.spec.data.items() if key in others}
        binary |= {key: value for key, value in before.spec.binary_data.items() if key in others}
    manifest = ConfigMapManifest("", 0, metadata, ConfigMapSpec(text, binary, immutable))
    for violation in manifest.violations():
        raise InvalidArgument(violation.message, remedy=violation.remedy)
    answer = STUB.put(app, manifest, expected_revision=before.revision if others and not replace else None)
    app.print(f"configmap/{name} {'configured' if answer.changed == 'updated' else answer.changed}")
    kept_settings.show(app, [immutable and "immutable"], metadata.labels)
    kept_settings.show_others(app, others, replaced=replace)


_DESCRIBE = "Show the keys of config maps, with a preview of each value.\n\n`get configmap NAME -o yaml` shows all."
_DELETE = "Delete config maps. Running containers keep their files; the next start waits for the config map."
configmap.add(create, get_.lister("configmaps"))
configmap.add(describe_.describer("configmap", _DESCRIBE, "web"), delete_.deleter("configmap", _DELETE, "web"))


def _values(files: tuple[str, ...], literals: tuple[str, ...], lists: tuple[str, ...]) -> Iterator[tuple[str, bytes]]:
    """Yields the key and value of each literal, each line of the env files in `lists`, and each file."""
    for literal in literals:
        key, equals, value = literal.partition("=")
        if not equals:
            raise usage(f"--from-literal {literal[:80]!r} has no value", "write KEY=VALUE")
        yield key, value.encode(errors="surrogateescape")
    for file in lists:
        for number, line in enumerate(_read(file).splitlines(), 1):
            if line.strip() and not line.lstrip().startswith(b"#"):
                if b"=" not in line:
                    raise InvalidArgument(f"{file}:{number}: expected KEY=VALUE", remedy="write one pair per line")
                name, _, data = line.partition(b"=")
                yield name.strip().decode("utf-8-sig", "replace"), data
    for file in files:
        key, _, path = file.partition("=") if "=" in file else ("", "", file)
        if path == "-" and not key:
            raise usage("a value from stdin needs a key", "write --from-file KEY=-")
        if not key and Path(path).expanduser().is_dir():
            yield from ((entry.name, _read(str(entry))) for entry in _files_of(path))
        else:
            yield key or Path(path).name, _read(path)


def _files_of(directory: str) -> list[Path]:
    """Returns the sorted files directly in the directory; raises InvalidArgument if it is unreadable."""
    try:
        return sorted(path for path in Path(directory).expanduser().iterdir() if path.is_file())
    except OSError as error:
        raise InvalidArgument(f"cannot read {directory}: {error.strerror}", remedy="check the path") from None


def _read(name: str) -> bytes:
    """Reads a file, or stdin for `-`, and raises if it is too large for a config map."""
    from cloudless.resources.configmap.model import DATA_BYTES_MAX

    data = read_input(name, DATA_BYTES_MAX + 1)
    if len(data) > DATA_BYTES_MAX:
        what = f"{name} is larger than the 1 MiB that a config map holds"
        raise InvalidArgument(what, remedy="put it in an image or a volume")
    return data
