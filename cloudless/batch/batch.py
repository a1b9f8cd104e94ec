"""Runs a batch to its end: finds what is missing, submits it, and collects the results as they come."""

from __future__ import annotations

import contextlib
import hashlib
import os
import socket
import time
from collections.abc import Callable, Iterable, Sequence
from pathlib import Path
from typing import Any, Final

import msgspec

from cloudless.api.call import Call
from cloudless.batch import definition, hints, packages, pages, payload, runs, submission
from cloudless.batch.collection import Collector
from cloudless.batch.driver import Driver
from cloudless.batch.inputs import Given, Input, inputs_of
from cloudless.batch.model import MapOptions, MapSummary, Observer
from cloudless.batch.remote import Remote
from cloudless.batch.results import Results
from cloudless.core.batch import BATCH_LABEL
from cloudless.errors import FailedPrecondition, InvalidArgument, NotFound
from cloudless.wording import counted, listed
from cloudless.workflow import batches
from cloudless.workflow.invocation import Invoker

_PROGRESS_S: Final = 0.1


def _digest(*parts: object) -> str:
    return hashlib.sha256(msgspec.json.encode(parts, order="deterministic")).hexdigest()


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
    sent = payload.payload_of(command, options.include)
    each = definition.command_of(sent.command, options)
    for _, message, remedy in batches.violations(each):
        raise InvalidArgument(message, reason="BadCommand", remedy=remedy)
    if options.at_most_once and options.retries:
        raise InvalidArgument("an item that runs at most once has no retries", reason="BadCommand")
    items, requirements = inputs_of(given), packages.requirements_of(sent.script, options)
    invoker = Invoker(each)
    for item in items:
        invoker.check(item.text, item.rows)
    if len(buckets := {each.stored.bucket for each in items if each.stored}) > 1:
        raise InvalidArgument("the inputs of one batch must be in one bucket", reason="BadInput")
    # Only what decides the results, so that a repeat with other limits or nodes goes on with the same batch.
    work = _digest(
        sent.command,
        sent.digest(),
        options.image,
        dict(options.env),
        sorted(options.secrets),
        requirements and requirements.text,
        *([options.form, options.columns] if options.form else ()),
    )
    place = os.path.abspath(results) if results is not None else [os.getcwd(), *(each.name for each in items)]
    name = "map-" + _digest(work, socket.gethostname(), place)[:10]
    summary = MapSummary(name, len(items))
    remote = Remote(send, namespace, name, on_wait=lambda cause: observer.activity(summary, f"waiting: {cause}"))

    def files() -> Iterable[bytes]:
        observer.note(f"sending along {listed(sorted(sent.files))}")
        return payload.archive(sent.files)

    submitter = submission.Submitter(
        remote,
        each,
        files if sent.files else None,
        requirements,
        options,
        bucket=min(buckets, default=""),
        activity=lambda text: observer.activity(summary, text),
        note=observer.note,
    )
    with contextlib.ExitStack() as stack:
        stored = None if results is None else stack.enter_context(contextlib.closing(Results(results)))
        collector = stack.enter_context(contextlib.closing(Collector(remote, stored, summary, observer)))
        planned, known = _plan(items, work, stored, options, observer, is_numbered=invoker.is_numbered)
        summary.earlier = len(items) - len(planned)
        observer.planned([one.item.number for one in planned])
        batch = Driver(remote, submitter, collector, summary, observer, options, planned=planned, known=known)
        if stored is not None:
            _note_other_batch(send, namespace, stored.batch if stored.batch != name else "", observer)
            stored.note_batch(name)
        try:
            batch.attach()
            batch.finish()
        except BrokenPipeError:  # as after `| head`: nobody wants the rest
            batch.abandon()
            raise
    summary.hint = hints.after(summary.failed, sent, options)
    return summary


def _note_other_batch(send: Callable[[Call], Any], namespace: str, name: str, observer: Observer) -> None:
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


def _plan(
    items: Sequence[Input],
    work: str,
    results: Results | None,
    options: MapOptions,
    observer: Observer,
    *,
    is_numbered: bool,
) -> tuple[list[pages.Planned], set[str]]:
    """Raises FailedPrecondition (ResultsExist), before anything has changed."""
    planned, known = [], set()
    outdated, incomplete, shown_s = [], 0, time.monotonic()
    for item in items:
        if time.monotonic() - shown_s > _PROGRESS_S:
            observer.activity(None, f"reading input {item.number} of {len(items)}")
            shown_s = time.monotonic()
        digest = item.stored.version if item.stored else ""
        if item.path is not None:
            digest = payload.digest_of(item.path) if results is None else results.digest(item.path)
        key = _digest(work, item.name, digest, item.number * is_numbered)[:16]
        state = "missing" if results is None else results.state(item.name, key)
        if results is not None and state == "foreign":
            what = f"{results.root / item.name} exists, and is not the result of a batch"
            raise FailedPrecondition(what, reason="ResultsExist", remedy="move it, or choose other --results")
        outdated += [item.name] * (state == "outdated")
        known.add(key)
        completes = state == "incomplete" and options.existing != "keep" and not options.at_most_once
        incomplete += completes
        if state == "missing" or completes or (state == "outdated" and options.existing == "overwrite"):
            planned.append(pages.Planned(key, item, digest))
    if results is not None and outdated and options.existing == "refuse":
        raise FailedPrecondition(
            f"{results.root} has {counted(len(outdated), 'result')} of another command, script or input, "
            f"such as {outdated[0]}",
            reason="ResultsExist",
            remedy="--overwrite replaces them, and --keep runs only the inputs without a result",
        )
    if incomplete:
        what = f"files are gone from {counted(incomplete, 'result')}"
        observer.note(f"note: {what}, and are made again; --keep leaves such results as they are")
    return planned, known
