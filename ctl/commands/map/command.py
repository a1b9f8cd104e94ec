"""`map`: runs a command for each input, on all nodes."""

from __future__ import annotations

import glob
import os
import sys
from collections.abc import Sequence
from pathlib import Path
from typing import Annotated, Any, Final

import typer

from cloudless.batch import batch, inputs, objects
from cloudless.batch.model import Existing, MapOptions
from cloudless.core.syntax import quantity
from cloudless.ctl.app import App
from cloudless.ctl.arguments import pairs, positive, positive_duration_ms, usage
from cloudless.ctl.cli import options
from cloudless.ctl.cli.tree import Command, command
from cloudless.ctl.cli.typer_internals import Context
from cloudless.ctl.commands.map.display import Display
from cloudless.ctl.output import formats
from cloudless.wording import counted
from cloudless.workflow import batches

_SEPARATOR: Final = "\0"  # no argument can contain it
_EXAMPLE: Final = "cloudlessctl map *.txt --results out/ -- wc -l {}"


class MapCommand(Command):
    """The parser drops `--`, so this marks where the command begins."""

    def parse_args(self, ctx: Context, args: list[str]) -> list[str]:
        at = args.index("--") + 1 if "--" in args else 0
        try:
            return super().parse_args(ctx, [*args[:at], _SEPARATOR, *args[at:]] if at else args)
        except typer.TyperException as error:
            if at or "No such option" not in error.format_message():
                raise
            raise usage(error.format_message(), f"write the command after --, as in: {_EXAMPLE}") from None


def _flag(*names: str, help: str, metavar: str | None = None, **limits: Any) -> Any:
    return typer.Option(*names, metavar=metavar, help=help, show_default=False, **limits)


@command("map", cls=MapCommand, may_be_empty=("words",))
def map_(
    app: App,
    *,
    words: Annotated[tuple[str, ...], typer.Argument(metavar="[FILE... | s3://BUCKET/PREFIX] -- COMMAND...")] = (),
    results: Annotated[
        str, _flag("--results", metavar="DIR", help="Store each item's output and files in DIR/INPUT/.")
    ] = "",
    merge: Annotated[
        bool, _flag("--merge", help="Put the files that items write where the command wrote them.")
    ] = False,
    programs: Annotated[
        tuple[str, ...], _flag("--with", metavar="PACKAGE", help="A program from conda-forge, such as ffmpeg.")
    ] = (),
    image: Annotated[
        str, _flag("--image", metavar="IMAGE", help="Image with the program and sh.  [default: Python and shell tools]")
    ] = "",
    files: Annotated[bool, _flag("--files", help="The lines of stdin name files, as from find.")] = False,
    null: Annotated[bool, _flag("-0", "--null", help="NUL separates the inputs on stdin.")] = False,
    include: Annotated[
        tuple[str, ...], _flag("--include", metavar="PATH", help="Another file or directory for every item.")
    ] = (),
    requirements: Annotated[
        str,
        _flag(
            "-r",
            "--requirements",
            metavar="FILE",
            help="requirements.txt, pyproject.toml, environment.yml, or `none`.  [default: the script's]",
        ),
    ] = "",
    python: Annotated[str, _flag("--python", metavar="VERSION", help="The image's Python, for packages.")] = "",
    env: Annotated[tuple[str, ...], _flag("-e", "--env", metavar="NAME=VALUE", help="Set a variable.")] = (),
    secret: Annotated[
        tuple[str, ...], _flag("--secret", metavar="NAME", help="Set a secret's keys as variables.")
    ] = (),
    pull_secret: Annotated[
        tuple[str, ...], _flag("--pull-secret", metavar="NAME", help="Secret with the registry's credentials.")
    ] = (),
    selector: Annotated[
        tuple[str, ...], _flag("-l", "--selector", metavar="KEY=VALUE", help="Use only nodes with this label.")
    ] = (),
    cpu: Annotated[str, _flag("--cpu", metavar="CORES", help="CPU that one item uses.  [default: 1]")] = "",
    memory: Annotated[str, _flag("--memory", metavar="SIZE", help="Memory that one item uses, such as 2Gi.")] = "",
    gpus: Annotated[int, _flag("--gpus", metavar="COUNT", min=0, help="GPUs for the items of each node.")] = 0,
    shm_size: Annotated[str, _flag("--shm-size", metavar="SIZE", help="Size of /dev/shm, such as 1Gi.")] = "",
    scratch: Annotated[
        str, _flag("--scratch", metavar="SIZE", help="Disk space that one item may write.  [default: by its node]")
    ] = "",
    jobs: Annotated[
        int,
        _flag(
            "-j",
            "--jobs",
            metavar="COUNT",
            min=0,
            max=batches.SLOTS_MAX,
            help="Items at a time on each node.  [default: by its size]",
        ),
    ] = 0,
    retries: Annotated[
        int | None, _flag("--retries", metavar="COUNT", min=0, max=100, help="Retries of a failed item.  [default: 2]")
    ] = None,
    timeout: Annotated[str, _flag("--timeout", metavar="DURATION", help="Limit for one attempt of an item.")] = "",
    at_most_once: Annotated[
        bool, _flag("--at-most-once", help="Never start an item twice; wait for a device that sleeps.")
    ] = False,
    allow_unsandboxed: Annotated[
        bool, _flag("--allow-unsandboxed", help="Also run the image on nodes without a sandbox, such as phones.")
    ] = False,
    overwrite: Annotated[
        bool, _flag("--overwrite", help="Replace results of another command or input, and files with --merge.")
    ] = False,
    keep: Annotated[bool, _flag("--keep", help="Keep such results, and run only inputs without one.")] = False,
    detach: Annotated[bool, _flag("-d", "--detach", help="Return once all inputs are sent.")] = False,
    cancel: Annotated[str, _flag("--cancel", metavar="BATCH", help="End a batch that goes on in the fabric.")] = "",
    output: options.DataOutput = "table",
) -> int:
    """Run a command for each input, on all nodes.

    Inputs are files, the objects below a bucket's prefix, or the lines of stdin. An item's results are its standard
    output and the files that it writes to its working directory. Without --results, outputs are printed. Local files
    that the command names go along, and so do a Python script's modules and its requirements.txt or inline metadata.

    An item may run more than once: after a failure, when its device sleeps, or because it is among the last slow ones.
    Exactly one result counts. Use --at-most-once if a second start would do harm.

    Ctrl-C detaches, and the batch goes on. The same command again does only what is missing. The exit status is 1 if an
    item failed.

    \b
    {}    the input            {/}   without directories    {//}  its directory
    {.}   without extension    {/.}  without both           {#}   its number    {%}  its slot

    \b
    cloudlessctl map photos/*.jpg --results out/ -- python resize.py {}
    cloudlessctl map *.wav --with ffmpeg --merge -- ffmpeg -i {} {.}.mp3
    seq 100 | cloudlessctl map -- 'echo {} | sha256sum'
    """
    if cancel:
        ended = batch.cancel(app.client.send, app.namespace, cancel)
        said = f"{cancel} cancelled" if ended else f"{cancel} has ended already"
        formats.print_result(
            app, output, {"batch": cancel, "runs": ended}, f"{said}; its command collects what has finished"
        )
        return 0
    named, program = _split(words)
    if overwrite and keep:
        raise usage("--overwrite and --keep exclude each other")
    existing: Existing = "overwrite" if overwrite else "keep" if keep else "refuse"
    chosen = MapOptions(
        image=image,
        include=include,
        requirements=False if requirements == "none" else Path(requirements) if requirements else None,
        python=python,
        env=pairs(env, "--env"),
        secrets=secret,
        pull_secrets=pull_secret,
        node_selector=pairs((one for each in selector for one in each.split(",")), "--selector"),
        cpu_millis=positive(quantity.parse_cpu, cpu, "--cpu") if cpu else 0,
        memory_bytes=positive(quantity.parse_bytes, memory, "--memory") if memory else 0,
        jobs=jobs,
        retries=retries,
        timeout_ms=positive_duration_ms(timeout, "--timeout") if timeout else 0,
        at_most_once=at_most_once,
        allow_unsandboxed=allow_unsandboxed,
        existing=existing,
        detach=detach,
        merge=merge,
        programs=programs,
        gpus=gpus,
        shm_size_bytes=positive(quantity.parse_bytes, shm_size, "--shm-size"),
        scratch_bytes=positive(quantity.parse_bytes, scratch, "--scratch"),
    )
    given, display = _inputs(app, named, files=files, null=null), Display(app, keeps=output != "table")
    directory = Path(results) if results else None
    given = [each for each in given if each != directory]  # `*` matches it from the second time on
    try:
        summary = batch.run(
            app.client.send, app.namespace, given, program, results=directory, options=chosen, observer=display
        )
    except KeyboardInterrupt:
        display.detached()
        raise
    finally:
        display.clear()
    if summary.pending:
        display.summary = summary
        display.detached()
    else:
        display.report(summary)
    if output != "table":
        formats.print_data(app, output, display.data(summary))
    return 1 if summary.failed else 0


def _split(words: Sequence[str]) -> tuple[Sequence[str], Sequence[str]]:
    if _SEPARATOR not in words or words[-1] == _SEPARATOR:
        raise usage("the command is missing", f"write it after --, as in: {_EXAMPLE}")
    if ":::" in words or "::::" in words:
        raise usage("::: is not supported", f"name files before --, or pass values on stdin: {_EXAMPLE}")
    at = words.index(_SEPARATOR)
    return words[:at], words[at + 1 :]


def _inputs(app: App, named: Sequence[str], *, files: bool, null: bool) -> list[str | Path | inputs.BucketObject]:
    found: list[str | Path | inputs.BucketObject] = []
    for word in named:
        if word.startswith(objects.SCHEME):
            found += objects.listed(app.client.send, app.namespace, word)
        elif word != "-":  # a shell on Windows expands no pattern, and a quoted one avoids the limit on arguments
            found += map(Path, [word] if os.path.lexists(word) else sorted(glob.glob(word, recursive=True)) or [word])
    if named and "-" not in named:
        return found
    if sys.stdin.isatty():
        raise usage("there are no inputs", f"name files, or pipe lines in: {_EXAMPLE}")
    lines = inputs.lines_of(sys.stdin.buffer.read(inputs.LIST_BYTES_MAX + 1), null=null)
    if not files and lines and all("." in each and os.path.isfile(each) for each in lines[:3]):
        app.note(
            f"warning: the {counted(len(lines), 'line')} of stdin go as text; --files sends the files that they name"
        )
    return [*found, *(map(_listed_file, lines) if files else lines)]


def _listed_file(line: str) -> Path:
    """Lists that were copied from a file manager or a spreadsheet have quotes, spaces or backslashes."""
    plain = line.strip().strip("\"'")
    return Path(next(filter(os.path.lexists, (line, plain, plain.replace("\\", "/"))), line))
