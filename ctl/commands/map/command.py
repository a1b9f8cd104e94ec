"""Defines the `map` command, which runs a command for each input, on all nodes."""

import contextlib
import os
import signal
from collections.abc import Sequence
from pathlib import Path
from typing import Annotated, Any

import typer

from cloudless.batch import batch, halting
from cloudless.batch.core import batches
from cloudless.batch.model import Existing, MapOptions, MapResult, MapSummary, Observer
from cloudless.batch.outputs import merge_log
from cloudless.batch.outputs.printing import Printer
from cloudless.core.syntax import quantity
from cloudless.ctl.app import App
from cloudless.ctl.arguments import pairs, positive, positive_duration_ms, usage, variables
from cloudless.ctl.cli import options
from cloudless.ctl.cli.tree import command
from cloudless.ctl.commands.map import grammar, reading, request
from cloudless.ctl.commands.map.display import Display
from cloudless.ctl.output import formats
from cloudless.ctl.terminal import signals, terminal
from cloudless.wording import counted


def _flag(*names: str, help: str, metavar: str | None = None, **limits: Any) -> object:
    return typer.Option(*names, metavar=metavar, help=help, show_default=False, **limits)


@command("map", cls=grammar.MapCommand, may_be_empty=("words", "colsep", "recstart", "recend"))
def map_(
    app: App,
    *,
    words: Annotated[
        tuple[str, ...], typer.Argument(metavar="[FILE... | s3://BUCKET/PREFIX] -- COMMAND... [::: VALUE...]")
    ] = (),
    results: Annotated[
        str, _flag("--results", metavar="DIR", help="Store each item's output and files in DIR/INPUT/.")
    ] = "",
    merge: Annotated[
        bool, _flag("--merge", help="Put the files that items write where the command wrote them.")
    ] = False,
    programs: Annotated[
        tuple[str, ...],
        _flag("--with", metavar="PACKAGE", help="A program from conda-forge, such as ffmpeg=7, or `none`."),
    ] = (),
    image: Annotated[
        str, _flag("--image", metavar="IMAGE", help="Image with the program and sh.  [default: Python and shell tools]")
    ] = "",
    files: Annotated[bool, _flag("--files", help="The lines of stdin name files, as from find.")] = False,
    null: Annotated[bool, _flag("-0", "--null", help="NUL separates the inputs on stdin.")] = False,
    arg_files: Annotated[
        tuple[str, ...], _flag("-a", "--arg-file", metavar="FILE", help="A file with values, as after ::::.")
    ] = (),
    link: Annotated[bool, _flag("--link", "--xapply", help="Pair the sources, instead of combining them.")] = False,
    colsep: Annotated[
        str, _flag("-C", "--colsep", metavar="REGEX", help="Split inputs into {1}, {2}...; one character reads CSV.")
    ] = "",
    header: Annotated[
        str, _flag("--header", metavar=":", help="The first input names the columns; --pipe repeats that line.")
    ] = "",
    max_replace_args: Annotated[
        int | None, _flag("-N", "--max-replace-args", metavar="COUNT", min=0, help="Inputs or records for one item.")
    ] = None,
    max_args: Annotated[
        int | None, _flag("--max-args", metavar="COUNT", min=0, help="As -N, without repeating the text around {}.")
    ] = None,
    context_replace: Annotated[bool, _flag("-X", help="Divide the inputs among the slots of all nodes.")] = False,
    multiple: Annotated[bool, _flag("-m", help="As -X, without repeating the text around {}.")] = False,
    pipe: Annotated[bool, _flag("--pipe", help="Split stdin or one file into blocks, as the items' stdin.")] = False,
    block: Annotated[
        str, _flag("--block", "--block-size", metavar="SIZE", help="Size of a block.  [default: 1M]")
    ] = "",
    recstart: Annotated[str, _flag("--recstart", metavar="TEXT", help="Start of a record, for --pipe.")] = "",
    recend: Annotated[
        str | None, _flag("--recend", metavar="TEXT", help="End of a record, for --pipe.  [default: a newline]")
    ] = None,
    literal: Annotated[
        tuple[str, ...], _flag("--literal", metavar="TEXT", help="A part of the command that is text, such as {print}.")
    ] = (),
    keep_order: Annotated[bool, _flag("-k", "--keep-order", help="Print outputs in the order of the inputs.")] = False,
    tag: Annotated[bool, _flag("--tag", help="Print the input and a tab before each line of output.")] = False,
    halt: Annotated[
        str, _flag("--halt", metavar="WHEN", help="When to end early: now,fail=1, soon,fail=20%, never...")
    ] = "",
    dry_run: Annotated[bool, _flag("--dry-run", "--dryrun", help="Print each item's command, and run none.")] = False,
    include: Annotated[
        tuple[str, ...],
        _flag("--include", metavar="PATH", help="Send a path ahead, also to machines that are not your own."),
    ] = (),
    exclude: Annotated[
        tuple[str, ...], _flag("--exclude", metavar="PATH", help="Hide a file or directory from items.")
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
    python: Annotated[str, _flag("--python", metavar="VERSION", help="The Python to use, or that of --image.")] = "",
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
    no_direct: Annotated[
        bool, _flag("--no-direct", help="Open no port for nodes, so that all files pass a coordinator.")
    ] = False,
    cancel: Annotated[str, _flag("--cancel", metavar="BATCH", help="End a batch that goes on in the fabric.")] = "",
    undo: Annotated[bool, _flag("--undo", help="Revert the last --merge in this directory, within 7 days.")] = False,
    output: options.DataOutput = "table",
) -> int:
    """Run a command for each input, on all nodes.

    Inputs are files, directories, the objects below a bucket's prefix, or the lines of stdin. An item sees your whole
    directory, and a file travels when it is opened. --include grants files to machines that are not your own, and sends
    them ahead. Outputs are printed. With --merge, the files that items write land where the command wrote them, and
    --undo reverts that; --results keeps a directory for each input instead.

    \b
    cloudlessctl map *.wav --with ffmpeg --merge -- ffmpeg -i {} {.}.mp3
    cloudlessctl map photos/*.jpg --results out/ -- python resize.py {}
    seq 100 | cloudlessctl map -k -- 'echo {} | sha256sum'

    \b
    {}    the input            {/}   without directories    {//}  its directory
    {.}   without extension    {/.}  without both           {#}   its number    {%}  its slot

    As in GNU parallel, values follow ::: and files with values follow ::::. Each combination is an item, and :::+ pairs
    a source with the one before. {1} is an item's first value, {2/.} a part of its second, and {-1} its last.

    \b
    cloudlessctl map --tag -- python train.py --rate {1} --seed {2} ::: 0.1 0.01 ::: 1 2 3
    cloudlessctl map --link --merge -- 'cat {1} {2} > {1.}.both' ::: *_R1.fq ::: *_R2.fq
    cloudlessctl map --colsep , --header : -- ./report.sh {city} {year} :::: table.csv
    cloudlessctl map photos/*.jpg -X -- python classify.py {}
    cloudlessctl map big.csv --pipe --header : --block 10M -k -- python score.py

    After --, a command of one word runs in sh, and several words are a program with its arguments. With :::, -a or
    --pipe, -n COUNT means --max-args, and you may leave out --; the words are then joined and run in sh.

    An item may run more than once: after a failure, when its device sleeps, or because it is among the last slow ones.
    Exactly one result counts. Use --at-most-once if a second start would do harm.

    Nodes fetch files from this machine as they need them, and keep them for the next batch. Ctrl-C sends the rest and
    detaches, and the batch goes on. The same command again does only what is missing. If the first 10 items fail alike,
    the batch stops. The exit status is 1 if an item failed; with --halt, it is that of GNU parallel.
    """
    if cancel:
        ended = batch.cancel(app.client.send, app.namespace, cancel)
        said = f"{cancel} cancelled" if ended else f"{cancel} has ended already"
        said += "" if cancel.startswith("dask-") else "; its command collects what has finished"
        formats.print_result(app, output, {"batch": cancel, "runs": ended}, said)
        return 0
    if undo:
        if words:
            raise usage("--undo takes no inputs and no command", "it reverts the last merge: cloudlessctl map --undo")
        return _undo(app, output)
    line, policy = grammar.line_of(words, arg_files), halting.policy_of(halt)
    if policy and detach:
        raise usage("--halt and --detach exclude each other", "only a running command can halt its batch")
    if overwrite and keep:
        raise usage("--overwrite and --keep exclude each other")
    existing: Existing = "overwrite" if overwrite else "keep" if keep else "refuse"
    chosen = MapOptions(
        image=image,
        include=include,
        exclude=exclude,
        requirements=False if requirements == "none" else Path(requirements) if requirements else None,
        python=python,
        env=variables(env, "--env", app.note),
        secrets=secret,
        pull_secrets=pull_secret,
        node_selector=pairs((label for text in selector for label in text.split(",")), "--selector"),
        cpu_millis=positive(quantity.parse_cpu, cpu, "--cpu") if cpu else 0,
        memory_bytes=positive(quantity.parse_bytes, memory, "--memory") if memory else 0,
        jobs=jobs,
        retries=retries,
        timeout_ms=positive_duration_ms(timeout, "--timeout") if timeout else 0,
        at_most_once=at_most_once,
        allow_unsandboxed=allow_unsandboxed,
        existing=existing,
        detach=detach,
        direct=not no_direct,
        merge=merge,
        halt=halt,
        programs=programs,
        gpus=gpus,
        shm_size_bytes=positive(quantity.parse_bytes, shm_size, "--shm-size"),
        scratch_bytes=positive(quantity.parse_bytes, scratch, "--scratch"),
    )
    flags = reading.Flags(
        files=files,
        null=null,
        link=link,
        colsep=colsep,
        header=header,
        max_replace_args=max_replace_args,
        max_args=max_args,
        context=context_replace,
        multiple=multiple,
        pipe=pipe,
        block=block,
        recstart=recstart,
        recend=recend,
        literal=literal,
    )
    directory = Path(results) if results else None
    with request.opened(app, line, flags, chosen, directory, is_dry=dry_run) as asked:
        if dry_run:
            found = list(request.commands(asked, line.command))
            formats.print_result(app, output, {"commands": found}, *found)
            return 0
        summary = _run(app, asked, line.command, directory, output, keeps_order=keep_order, tags=tag)
    return policy.exit_status(summary) if policy else 1 if summary.failed else 0


def _undo(app: App, output: str) -> int:
    """Reverts the last merge, and returns 1 if a path stays."""
    undone = merge_log.undo()
    for path, old in sorted(undone.staying.items())[: None if output == "table" else 0]:
        cause = (
            f"it has changed since; the old version is {old}"
            if old
            else "it has changed since, or its item's old files were too large to keep"
        )
        app.note(f"warning: {os.path.relpath(path)} stays: {cause}")
    said = f"reverted {counted(undone.paths, 'path')} of {counted(undone.items, 'item')}"
    formats.print_result(app, output, undone._asdict(), said)
    return 1 if undone.staying else 0


def _run(
    app: App,
    asked: request.Request,
    program: Sequence[str],
    results: Path | None,
    output: str,
    *,
    keeps_order: bool,
    tags: bool,
) -> MapSummary:
    """Runs the batch, shows its progress and outcome, and returns its summary."""
    display = Display(app, keeps=output != "table")
    with contextlib.ExitStack() as stack:
        stack.callback(display.clear)
        if signal.getsignal(signal.SIGINT) is not signal.SIG_IGN:  # as it is for a script's background job
            stack.enter_context(terminal.on_signals(display.defer_interrupt))
        stack.enter_context(signals.restoring(display.detached))
        observer: Observer = display
        if output == "table" and (keeps_order or tags or results is None):
            show = lambda data: display.result(MapResult("", stdout=data))  # noqa: E731
            printer = Printer(display, show, results, keeps_order=keeps_order, tags=tags)
            observer = stack.enter_context(contextlib.closing(printer))
        try:
            summary = batch.run(
                app.client.send,
                app.namespace,
                asked.given,
                program,
                results=results,
                options=asked.options,
                observer=observer,
            )
        except KeyboardInterrupt:
            display.detached()
            raise
    if summary.pending and not summary.halted:
        display.summary = summary
        display.detached()
    else:
        display.report(summary)
        if asked.record is not None:
            asked.record.unlink(missing_ok=True)
    if output != "table":
        formats.print_data(app, output, display.data(summary, keeps_order=keeps_order))
    return summary
