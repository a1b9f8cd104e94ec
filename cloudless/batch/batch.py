"""Runs a batch to its end: finds what is missing, submits it, and collects the results as they come."""

from __future__ import annotations

import contextlib
import dataclasses
import functools
import os
import socket
from collections.abc import Callable, Iterable, Sequence
from pathlib import Path
from typing import Any

from cloudless.api.call import Call
from cloudless.batch import definition, hints, runs, state, submission
from cloudless.batch.core import batches
from cloudless.batch.core.batch_files import VIEW_ROOT
from cloudless.batch.core.invocation import Invoker
from cloudless.batch.driver import Driver
from cloudless.batch.files import own_files, paths, payload, trees
from cloudless.batch.inbox import Inbox
from cloudless.batch.items.inputs import Given, Input, inputs_of
from cloudless.batch.model import MapOptions, MapSummary, Observer
from cloudless.batch.outputs.collection import Collector
from cloudless.batch.outputs.merge import Merger
from cloudless.batch.outputs.merge_journal import ABSENT, MergeJournal
from cloudless.batch.outputs.results import Results
from cloudless.batch.pages import Planned
from cloudless.batch.planning import Planner, digest
from cloudless.batch.remote import Remote
from cloudless.batch.software import packages
from cloudless.batch.state import STATE
from cloudless.batch.transfer.contents import Catalogue
from cloudless.batch.transfer.supply import Supply
from cloudless.core.batch import BATCH_LABEL
from cloudless.core.replacing import replace
from cloudless.core.spec import BatchCommand
from cloudless.errors import FailedPrecondition, InvalidArgument, NotFound
from cloudless.wording import counted, listed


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
    """Blocks. A failed item is no error. Raises CloudlessError, and OSError for a local file."""
    _check(command, options)
    state.remove_old_failures()
    catalogue = Catalogue()
    form = [options.form, options.columns] if options.form else []
    settings = options.image, dict(options.env), sorted(options.secrets)
    # What a merged command has written becomes a part of its next call's files, so those cannot decide its name.
    recipe = digest(command, *settings, *form, os.getcwd())
    name = _name(recipe, "merge")
    with contextlib.ExitStack() as stack:
        merged = None
        if options.merge:  # not under the batch's name, which changes with the host name of a laptop
            merged = stack.enter_context(contextlib.closing(MergeJournal(state.directory_of(f"merge-{recipe[:16]}"))))
        items = [own_files.placed(each, options) for each in _inputs(given, merged, observer)]
        inputs, is_visible = set(own_files.input_paths(items)), visibility(options, results, merged)
        with_common = dataclasses.replace(options, include=[*options.include, *own_files.common_paths(items)])
        sent = payload.payload_of(command, with_common, inputs=inputs, is_visible=is_visible)
        requirements, each = packages.requirements_of(sent.script, options), _command_of(sent, options)
        invoker = Invoker(each)
        for item in items:
            invoker.check(item.text, item.rows)
        stored = None if results is None else stack.enter_context(contextlib.closing(Results(results)))
        journal = merged.journal if merged else stored.journal if stored else None
        digest_of = functools.cache(trees.digest_of) if journal is None else journal.digest
        # Only what decides the results, so that a repeat with other limits or nodes goes on with the same batch.
        rest = *settings, requirements and requirements.text, *form
        behind = _digests_behind(requirements)
        work, as_0_3 = digest(*sent.identity(digest_of), *rest, *behind), False
        if results is not None and stored is not None and stored.journal.is_of_0_3 and merged is None:
            earlier = digest(*sent.identity(digest_of, as_0_3=True), *rest)
            if as_0_3 := _name(earlier, os.path.abspath(results)) == stored.journal.batch:
                work = earlier
        shared = {path: digest_of(path) for path in sent.tree.files.values()}
        if merged is not None:
            merged.begin(work, shared, digest(requirements and requirements.text, *behind))
        else:
            name = _name(work, os.path.abspath(results) if results else [os.getcwd(), *(one.name for one in items)])
        if journal is None:  # two clients would take each other's results, and one's options would be ignored
            on_busy = functools.partial(_before_waiting, options, observer)
            stack.enter_context(state.exclusively(digest(namespace, name), on_wait=on_busy))
        planned, known = Planner(
            work=work,
            finder=own_files.Finder(invoker, sent, inputs, is_visible, keeps_links=options.merge),
            digest_of=digest_of,
            is_numbered=invoker.is_numbered,
            as_0_3=as_0_3,
            results=stored,
            merged=merged,
            options=options,
            observer=observer,
        ).plan(items)
        _note_directories(planned, observer)
        summary = MapSummary(name, len(items), earlier=len(items) - len(planned))
        observer.planned(items, [one.item.number for one in planned])
        inbox = Inbox(state.inbox_of(name, journal.directory if journal else None), is_durable=options.at_most_once)
        on_wait = lambda cause: observer.activity(summary, f"waiting: {cause}")  # noqa: E731
        remote = stack.enter_context(contextlib.closing(Remote(send, namespace, name, on_wait=on_wait, inbox=inbox)))
        supply = Supply(remote, catalogue, on_demand=not options.detach, listens=options.direct)
        stack.callback(supply.close)
        summary.traffic = remote.traffic
        submitter = submission.Submitter(
            remote,
            each,
            functools.partial(_archive, sent, shared, supply, observer) if sent.tree or sent.warnings else None,
            requirements,
            options,
            bucket=next((one.stored.bucket for one in items if one.stored), ""),
            activity=lambda text: observer.activity(summary, text),
            note=observer.note,
            supply=supply,
        )
        merger = None if merged is None else Merger(merged, sent, invoker, options.existing, inputs)
        collector = Collector(
            remote, stored, merger, summary, observer, has_image=bool(options.image), absolute_path=sent.absolute_path
        )
        stack.callback(collector.close)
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
    has_results = journal is not None and options.existing == "refuse" and bool(summary.succeeded or summary.earlier)
    summary.hint = hints.after(summary.failed, sent, options, has_results=has_results)
    return summary


def _check(command: Sequence[str], options: MapOptions) -> None:
    for _, message, remedy in batches.violations(definition.command_of(command, options)):
        raise InvalidArgument(message, reason="BadCommand", remedy=remedy)
    if options.at_most_once and options.retries:
        raise InvalidArgument("an item that runs at most once has no retries", reason="BadCommand")


def _before_waiting(options: MapOptions, observer: Observer) -> None:
    """Raises FailedPrecondition for items that run at most once, because they would run again after the wait."""
    what = "the same command with the same inputs runs in another process"
    if options.at_most_once:
        raise FailedPrecondition(what, reason="BatchBusy", remedy="its output appears there")
    observer.note(f"note: {what}; this one starts when that has ended")


def _digests_behind(requirements: packages.Requirements | None) -> list[str]:
    if requirements is None:
        return []
    from cloudless.batch.software import requirement_files  # it is slow to import, and most batches have no packages

    return requirement_files.digests(requirements)


def _name(work: str, place: object) -> str:
    return "map-" + digest(work, socket.gethostname(), place)[:10]


def _inputs(given: Iterable[Given], merged: MergeJournal | None, observer: Observer) -> list[Input]:
    """On a repeat, a pattern also matches what the command has made, and a list still has what it has deleted."""
    skipped: list[str] = []

    def is_input(path: Path) -> bool:
        if merged is None or not merged.writes or (absolute := paths.resolved(str(path))) not in merged.writes:
            return True
        if is_result := merged.is_as_written(absolute) and ABSENT in merged.writes[absolute][1:]:
            skipped.append(str(path))
        return not is_result

    items = inputs_of(each for each in given if not isinstance(each, Path) or is_input(each))
    if merged is not None and merged.writes:
        values = ([Path(row[0]) for row in each.rows if row] for each in items)
        items = [item for item, own in zip(items, values, strict=True) if not own or any(map(is_input, own))]
    if skipped:
        what = f"{counted(len(skipped), 'file')} that this command has made or deleted, such as {skipped[0]}"
        observer.note(f"note: the inputs are without {what}")
    if len({each.stored.bucket for each in items if each.stored}) > 1:
        raise InvalidArgument("the inputs of one batch must be in one bucket", reason="BadInput")
    return items


def _note_directories(planned: Sequence[Planned], observer: Observer) -> None:
    """A value such as `train` may only happen to name a directory."""
    values = (value for each in planned if each.own.tree.directories for row in each.item.rows for value in row)
    if found := sorted(filter(os.path.isdir, set(map(paths.unmapped, values)) - {".", ".."})):
        observer.note(f"sending the directories {listed(found)} to the items that name them")


def visibility(
    options: MapOptions, results: Path | None = None, merged: MergeJournal | None = None
) -> Callable[[str], bool]:
    """Items see neither the results of batches nor what their own command has made, so a repeat is like the first."""
    excluded = tuple(os.path.join(os.path.abspath(each), "") for each in options.exclude)

    def is_visible(path: str) -> bool:
        if os.path.join(path, "").startswith(excluded) or (merged is not None and merged.is_made(path)):
            return False
        return not (_has_results(path) or (results is not None and path == os.path.abspath(results)))

    return is_visible


def _has_results(path: str) -> bool:
    return os.path.basename(path).startswith("map-") and os.path.isdir(os.path.join(path, STATE))


def _command_of(sent: payload.Payload, options: MapOptions) -> BatchCommand:
    """An image keeps its own home directory, where it may have settings and models."""
    home = "" if options.image else f"/{paths.view_path(Path.home().resolve() if options.merge else Path.home())}"
    each = definition.command_of(sent.command, options)
    return replace(each, env=sent.env, directory=f"/{paths.view_path('.')}", home=home)


def _archive(sent: payload.Payload, digests: dict[str, str], supply: Supply, observer: Observer) -> Iterable[bytes]:
    if digests:
        observer.note(f"sending along {listed(sorted(map(paths.shown, digests)))}")
    for each in sent.warnings:
        observer.note(f"warning: {each}")
    if sent.unlisted:
        what = f"items do not see all that is here, such as all of {sent.unlisted}/, because it is too much to list"
        observer.note(f"note: {what}; --include sends what they need")
    if any(VIEW_ROOT in each for each in (*sent.command, *sent.env.values())):
        observer.note("note: absolute paths mean this machine's files; write //PATH for a path on the nodes")
    return submission.shared_archive(sent.tree, digests, supply)


def _note_other_batch(send: Callable[[Call], object], namespace: str, name: str, observer: Observer) -> None:
    if not name or (remote := Remote(send, namespace, name)).settings() is None:
        return
    state = f"has results that were not collected; `cloudlessctl delete workflow {name}` discards them"
    if runs.live(remote):
        state = f"still runs; `cloudlessctl map --cancel {name}` ends it"
    observer.note(f"note: an earlier batch for this directory {state}")


def cancel(send: Callable[[Call], Any], namespace: str, name: str) -> int:
    """Ends a batch. The same command still collects what has finished. Returns the number of runs that it ended."""
    if not (remote := Remote(send, namespace, name)).settings():
        remedy = f"cloudlessctl get workflows -l {BATCH_LABEL}"
        raise NotFound(f"namespace {namespace} has no batch {name[:70]}", reason="BatchNotFound", remedy=remedy)
    return runs.cancel(remote)
