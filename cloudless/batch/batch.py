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
    """Runs the command for each input that has no result yet, and returns a summary. Blocks. A failed item is no error.
    Raises CloudlessError, and OSError for a local file."""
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
        items = [own_files.placed(item, options) for item in _inputs(given, merged, observer)]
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
        behind = _requirement_file_digests(requirements)
        work, as_0_3 = digest(*sent.identity(digest_of), *rest, *behind), False
        if results is not None and stored is not None and stored.journal.is_of_0_3 and merged is None:
            earlier = digest(*sent.identity(digest_of, as_0_3=True), *rest)
            if as_0_3 := _name(earlier, os.path.abspath(results)) == stored.journal.batch:
                work = earlier
        shared = {path: digest_of(path) for path in sent.tree.files.values()}
        if merged is not None:
            merged.begin(work, shared, digest(requirements and requirements.text, *behind))
        else:
            name = _name(work, os.path.abspath(results) if results else [os.getcwd(), *(item.name for item in items)])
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
        observer.planned(items, [plan.item.number for plan in planned])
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
            bucket=next((item.stored.bucket for item in items if item.stored), ""),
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


def _name(work: str, place: object) -> str:
    """Returns the batch's name, derived from its work, this machine's host name and `place`."""
    return "map-" + digest(work, socket.gethostname(), place)[:10]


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
        values = ([Path(row[0]) for row in item.rows if row] for item in items)
        items = [item for item, own in zip(items, values, strict=True) if not own or any(map(is_input, own))]
    if skipped:
        what = f"{counted(len(skipped), 'file')} that this command has made or deleted, such as {skipped[0]}"
        observer.note(f"note: the inputs are without {what}")
    if len({item.stored.bucket for item in items if item.stored}) > 1:
        raise InvalidArgument("the inputs of one batch must be in one bucket", reason="BadInput")
    return items


def _note_directories(planned: Sequence[Planned], observer: Observer) -> None:
    """Tells the user which directories are sent, since a value such as `train` may name one by chance."""
    values = (value for plan in planned if plan.own.tree.directories for row in plan.item.rows for value in row)
    if found := sorted(filter(os.path.isdir, set(map(paths.unmapped, values)) - {".", ".."})):
        observer.note(f"sending the directories {listed(found)} to the items that name them")


def visibility(
    options: MapOptions, results: Path | None = None, merged: MergeJournal | None = None
) -> Callable[[str], bool]:
    """Returns a test of whether items may see a path. They see no excluded paths, no results of batches and nothing
    that their own command has made, so a repeat is like the first run."""
    excluded = tuple(os.path.join(os.path.abspath(excluded_path), "") for excluded_path in options.exclude)

    def is_visible(path: str) -> bool:
        """Returns whether items may see a path: it is not excluded, a merged output or a results directory."""
        if os.path.join(path, "").startswith(excluded) or (merged is not None and merged.is_made(path)):
            return False
        return not (_is_results_directory(path) or (results is not None and path == os.path.abspath(results)))

    return is_visible


def _is_results_directory(path: str) -> bool:
    return os.path.basename(path).startswith("map-") and os.path.isdir(os.path.join(path, STATE))


def _command_of(sent: payload.Payload, options: MapOptions) -> BatchCommand:
    """Builds the items' command with its environment, directory and home. An image keeps its own home directory, where
    it may have settings and models."""
    home = "" if options.image else f"/{paths.view_path(Path.home().resolve() if options.merge else Path.home())}"
    each = definition.command_of(sent.command, options)
    return replace(each, env=sent.env, directory=f"/{paths.view_path('.')}", home=home)


def _archive(sent: payload.Payload, digests: dict[str, str], supply: Supply, observer: Observer) -> Iterable[bytes]:
    """Tells the user what is sent along, and returns the archive of the files that all items get."""
    if digests:
        observer.note(f"sending along {listed(sorted(map(paths.shown, digests)))}")
    for warning in sent.warnings:
        observer.note(f"warning: {warning}")
    if sent.unlisted:
        what = f"items do not see all that is here, such as all of {sent.unlisted}/, because it is too much to list"
        observer.note(f"note: {what}; --include sends what they need")
    if any(VIEW_ROOT in word for word in (*sent.command, *sent.env.values())):
        observer.note("note: absolute paths mean this machine's files; write //PATH for a path on the nodes")
    return submission.shared_archive(sent.tree, digests, supply)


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
