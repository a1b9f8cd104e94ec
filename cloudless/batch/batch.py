"""Runs a batch to its end: finds what is missing, submits it, and collects the results as they come."""

from __future__ import annotations

import contextlib
import dataclasses
import functools
import os
from collections.abc import Callable, Iterable, Sequence
from pathlib import Path
from typing import Any

from cloudless.api.call import Call
from cloudless.batch import definition, hints, identity, own_nodes, revisions, runs, state, submission, world
from cloudless.batch.core import batches
from cloudless.batch.core.invocation import Invoker
from cloudless.batch.driver import Driver
from cloudless.batch.files import layout, named, paths, trees, view
from cloudless.batch.files.answers import Answers
from cloudless.batch.files.contents import Catalogue, Content, Extent
from cloudless.batch.files.project import Project
from cloudless.batch.inbox import Inbox
from cloudless.batch.items.inputs import Given, Input, inputs_of, relative_path
from cloudless.batch.model import MapOptions, MapSummary, Observer
from cloudless.batch.outputs import merge_log
from cloudless.batch.outputs.collection import Collector
from cloudless.batch.outputs.merge import Merger
from cloudless.batch.outputs.merge_journal import ABSENT, MergeJournal
from cloudless.batch.outputs.printing import Printer
from cloudless.batch.outputs.results import Results
from cloudless.batch.planning import Planner, digest
from cloudless.batch.remote import Remote
from cloudless.batch.software import calls, packages, variables
from cloudless.batch.transfer.supply import Supply
from cloudless.core.batch import BATCH_LABEL
from cloudless.core.nodes.own_machines import OWN_SELECTOR
from cloudless.errors import FailedPrecondition, InvalidArgument, NotFound
from cloudless.wording import counted


def run(
    send: Callable[[Call], Any],
    namespace: str,
    given: Iterable[Given],
    command: Sequence[str],
    *,
    results: Path | None,
    options: MapOptions,
    observer: Observer,
) -> MapSummary:
    """Runs the command for each input that has no result yet, and returns a summary. Blocks. A failed item is no error.
    Raises CloudlessError, and OSError for a local file."""
    _check(command, options)
    if options.python and not options.image:
        options = dataclasses.replace(options, programs=(*options.programs, f"python={options.python}"))
    state.remove_old_records()
    merge_log.recover()
    catalogue, recipe = Catalogue(), identity.recipe_of(command, options)
    with contextlib.ExitStack() as stack:
        merged, is_visible = None, view.Visibility([*options.exclude, *([results] if results else [])])
        if options.merge:  # not under the batch's name, which changes with the host name of a laptop
            merged = stack.enter_context(contextlib.closing(MergeJournal(state.directory_of(f"merge-{recipe[:16]}"))))
            is_visible.is_hidden_output = merged.is_made  # so that the keys of a repeat are those of the first run
        items = list(map(_as_typed, _inputs(given, merged, observer)))
        sent = named.command_of(
            command, list(options.env.values()), options.include, is_visible, has_image=bool(options.image)
        )
        requirements = packages.requirements_of(sent.script, options, command)
        invoker = Invoker(definition.command_of(sent.words, options))
        for item in items:
            invoker.check(item.text, item.rows)
        owns = list(map(named.Finder(invoker, sent, is_visible).own, items))
        stored = None if results is None else stack.enter_context(contextlib.closing(Results(results)))
        journal = merged.journal if merged else stored.journal if stored else None
        digest_of = trees.digest_of if journal is None else journal.digest
        project, access = view.opened(
            [sent.named, *owns], is_visible, catalogue, has_image=bool(options.image), digest_of=digest_of
        )
        if not (options.image or options.gpus or packages.NODES_OWN in options.programs):
            project.layout.watched = layout.watched_names(project.layout, is_visible)
        if any(layout.is_watched(paths.in_view(path), project.layout) for path in options.include):
            requirements = (requirements or packages.Requirements(None, None))._replace(needs_system=True)
        items = [_within_view(item, project, options) for item in items]
        shared = {path: digest_of(path) for path in sent.named.files if project.is_users(paths.in_view(path))}
        contents = (Content((Extent(path, 0, os.path.getsize(path)),), shared[path]) for path in shared)
        read = variables.in_command(sent.words, contents, world.withheld_names(options))
        behind = _requirement_file_digests(requirements)
        behind += revisions.changed(send, namespace, options, journal.directory if journal else None)
        listing, around = (
            requirements.text if requirements else None,
            digest(world.settings(options), [os.fsencode(os.environ[name]) for name in read]),
        )
        whole = identity.Work(
            command=sent.words, options=options, files=shared, packages=(listing, behind), world=around
        )
        work = whole.key(None if merged else stored, {path for own in owns for path in own.files}, digest_of)
        if merged is not None:
            work = merged.begin(work, shared, digest(listing, *behind), around)
            name = identity.name_of(recipe, "merge")
        else:
            name = identity.name_of(
                work, os.path.abspath(results) if results else [os.getcwd(), *(item.name for item in items)]
            )
        if journal is None:  # two clients would take each other's results, and one's options would be ignored
            on_busy = functools.partial(_before_waiting, options, observer)
            stack.enter_context(state.exclusively(digest(namespace, name), on_wait=on_busy))
        planned, known = Planner(
            work=work,
            project=project,
            is_numbered=invoker.is_numbered,
            results=stored,
            merged=merged,
            options=options,
            observer=observer,
        ).plan(items, owns)
        if merged is not None:
            is_visible.is_hidden_output = merged.made_by({plan.item.name for plan in planned}).__contains__
        summary = MapSummary(name, len(items), earlier=len(items) - len(planned))
        if merged is not None and stored is None and isinstance(observer, Printer):
            observer.results = merged.outputs
        observer.planned(items, [plan.item.number for plan in planned])
        inbox = Inbox(state.inbox_of(name, journal.directory if journal else None), is_durable=options.at_most_once)
        on_wait = lambda cause: observer.activity(summary, f"waiting: {cause}")  # noqa: E731
        remote = stack.enter_context(contextlib.closing(Remote(send, namespace, name, on_wait=on_wait, inbox=inbox)))
        supply = Supply(remote, catalogue, on_demand=not options.detach, listens=options.direct)
        stack.callback(supply.close)
        summary.traffic = remote.traffic
        own = own_nodes.settle(remote, observer, options.node_selector)
        access.has_own = bool(own)
        if read:
            variables.explain("the command", read, own_nodes.selected(remote, options.node_selector), observer.note)
            options = dataclasses.replace(options, node_selector={**options.node_selector, **OWN_SELECTOR})
        supply.answers = Answers(project, access, supply.add, world.withheld_names(options))
        submitter = submission.Submitter(
            remote,
            view.command_in(project.layout, definition.command_of(sent.words, options), has_image=bool(options.image)),
            functools.partial(supply.answers.for_all, sent.named),
            requirements,
            options,
            bucket=next((item.stored.bucket for item in items if item.stored), ""),
            activity=lambda text: observer.activity(summary, text),
            note=observer.note,
            supply=supply,
            pythons=[call for call in calls.of_command(command) if call.is_python],
        )
        numbers = {item.name: item.number for item in items}
        merger = None if merged is None else Merger(merged, project, sent.named, options.existing, numbers)
        collector = Collector(remote, stored, merger, summary, observer, project=project, own_nodes=own)
        stack.callback(collector.close)
        if merged is not None and any(plan.item.name in merged.conflicted for plan in planned):
            collector.is_in_order = True
            observer.note("note: items of this command depend on each other, so they run one by one")
        batch = Driver(remote, supply, submitter, collector, summary, observer, options, planned=planned, known=known)
        if stored is not None:
            _note_other_batch(send, namespace, stored.journal.batch if stored.journal.batch != name else "", observer)
            stored.journal.note_batch(name)
        try:
            batch.attach()
            batch.finish()
        except BrokenPipeError:  # as after `| head`: nobody wants the rest
            batch.abandon()
            raise
        except KeyboardInterrupt:
            batch.hand_over(is_interrupted=True)
            raise
    summary.hint = hints.after(summary.failed, options)
    return summary


def _check(command: Sequence[str], options: MapOptions) -> None:
    """Raises InvalidArgument if the command or its options are not valid for a batch."""
    for _, message, remedy in batches.violations(definition.command_of(command, options)):
        raise InvalidArgument(message, reason="BadCommand", remedy=remedy)
    if options.at_most_once and options.retries:
        raise InvalidArgument("an item that runs at most once has no retries", reason="BadCommand")


def _before_waiting(options: MapOptions, observer: Observer) -> None:
    """Tells the user that the batch waits for another process with the same command. Raises FailedPrecondition instead
    for items that run at most once, because they would run again after the wait."""
    what = "the same command with the same inputs runs in another process"
    if options.at_most_once:
        raise FailedPrecondition(what, reason="BatchBusy", remedy="its output appears there")
    observer.note(f"note: {what}; this one starts when that has ended")


def _requirement_file_digests(requirements: packages.Requirements | None) -> list[str]:
    """Returns the digests of the files behind the list of packages, or none without such a list."""
    if requirements is None:
        return []
    from cloudless.batch.software import requirement_files  # it is slow to import, and most batches have no packages

    return requirement_files.digests(requirements)


def _inputs(given: Iterable[Given], merged: MergeJournal | None, observer: Observer) -> list[Input]:
    """Returns the items, without files that this command made or deleted earlier, which a pattern or list may still
    name. Raises InvalidArgument for inputs in several buckets."""
    skipped: list[str] = []

    def is_input(path: Path) -> bool:
        """Returns False, and notes the path, if an earlier run of this command made or deleted it."""
        if merged is None or not merged.writes or (absolute := paths.resolved(str(path))) not in merged.writes:
            return True
        if is_result := merged.is_as_written(absolute) and ABSENT in merged.writes[absolute][1:]:
            skipped.append(str(path))
        return not is_result

    items = inputs_of(value for value in given if not isinstance(value, Path) or is_input(value))
    if merged is not None and merged.writes:
        verdicts = [{is_input(Path(row[0])) for row in item.rows if row} for item in items]
        if {True, False} in verdicts:
            what = f"an item would get {skipped[0]}, which this command has made or deleted, with other inputs"
            raise InvalidArgument(what, reason="BadInput", remedy="name only the inputs")
        items = [item for item, verdict in zip(items, verdicts, strict=True) if False not in verdict]
    if skipped:
        what = f"{counted(len(skipped), 'file')} that this command has made or deleted, such as {skipped[0]}"
        observer.note(f"note: the inputs are without {what}")
    if len({item.stored.bucket for item in items if item.stored}) > 1:
        raise InvalidArgument("the inputs of one batch must be in one bucket", reason="BadInput")
    return items


def _as_typed(item: Input) -> Input:
    """Returns the item with the paths that the user has written, since a command may record them."""
    if item.path is not None and (item.path.is_absolute() or ".." in item.path.parts):
        return item._replace(text=paths.in_view(item.path) if item.path.is_absolute() else item.path.as_posix())
    return (
        item if os.sep == "/" else item._replace(rows=tuple(tuple(map(paths.portable_word, row)) for row in item.rows))
    )


def _within_view(item: Input, project: Project, options: MapOptions) -> Input:
    """Moves an input into the working directory if it is among the files that a node has of its own, as in /etc."""
    if item.path is None or project.is_users(paths.in_view(os.path.realpath(item.path))):
        return item
    if options.merge or item.path.is_dir():
        what = f"{item.path} is in a directory of the system, of which each node has its own"
        raise InvalidArgument(what, reason="BadInput", remedy="work on a copy")
    project.add(paths.in_view(text := relative_path(item.path)), str(item.path))
    return item._replace(text=text)


def _note_other_batch(send: Callable[[Call], object], namespace: str, name: str, observer: Observer) -> None:
    """Tells the user if the earlier batch `name` still runs or has uncollected results."""
    if not name or (remote := Remote(send, namespace, name)).settings() is None:
        return
    state = f"has results that were not collected; `cloudlessctl delete workflow {name}` discards them"
    if runs.live(remote):
        state = f"still runs; `cloudlessctl map --cancel {name}` ends it"
    observer.note(f"note: an earlier batch for this directory {state}")


def cancel(send: Callable[[Call], Any], namespace: str, name: str) -> int:
    """Cancels a batch, and returns the number of runs that it ended. The same command still collects results."""
    if not (remote := Remote(send, namespace, name)).settings():
        remedy = f"cloudlessctl get workflows -l {BATCH_LABEL}"
        raise NotFound(f"namespace {namespace} has no batch {name[:70]}", reason="BatchNotFound", remedy=remedy)
    return runs.cancel(remote)
