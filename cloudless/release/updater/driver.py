"""Executes the phases of `state`, and saves the record before each."""

import contextlib
import dataclasses
import errno
import secrets
from pathlib import Path
from typing import Final

import structlog

from cloudless.errors import CloudlessError
from cloudless.host.files import write_atomic
from cloudless.host.trees import remove_tree
from cloudless.release import metadata
from cloudless.release.installation import (
    AGENT,
    HEALTH,
    OWNER_FORBIDS,
    OWNER_REMEDY,
    REQUEST,
    ROLES,
    TOO_LITTLE_DISK,
    Attempt,
    Health,
    Installation,
    Record,
    Request,
    check_space,
    release_in,
)
from cloudless.release.updater import releases, state, unpack
from cloudless.release.updater.inbox import Inbox
from cloudless.release.updater.state import Completed, Event, Failed, Prepared, Resumed, Watch
from cloudless.release.updater.systemd import Host

log = structlog.get_logger(__name__)

_LOG_CHARS_MAX: Final = 1600
_POLL_S: Final = 1.0


class Updater:
    """Installs the staged releases of one installation. The caller holds the installer's lock."""

    def __init__(self, installation: Installation, host: Host) -> None:
        self._installation = installation
        self._host = host
        self._work = installation.programs / ".upgrade"
        self._inboxes = {role: Inbox(installation.staging(role)) for role in ROLES}

    def run(self) -> bool:
        """Finishes an interrupted upgrade, or else serves one request. Returns False if there was neither.
        After an OSError, run it again."""
        record = self._installation.record()
        if record.attempt is not None:
            record = self._advance(record, Resumed(self._installation.current.resolve().name))
        else:
            self._tidy()
            if (record := self._accept(record)).attempt is None:
                return False
        while (attempt := record.attempt) is not None:
            effect = {
                state.PREPARING: self._prepare,
                state.TRIAL: self._try,
                state.COMMITTING: self._commit,
                state.REVERTING: self._revert,
            }[attempt.phase]
            record = self._advance(record, effect(attempt))
        return True

    def _advance(self, record: Record, event: Event) -> Record:
        """Applies an event to the record, cleans up finished work, saves the record and returns it."""
        after = state.advance(record, event)
        assert record.attempt is not None  # `advance` has checked it
        role = record.attempt.role
        if after.attempt is None or after.attempt.phase != state.TRIAL:
            # Until now, the copy of the bundle has reserved the space that a rollback needs on a full disk.
            remove_tree(self._work, ignore_errors=True)
        if after.attempt is None and not after.results[role].retryable:
            self._inboxes[role].clear()
        self._installation.save(after)
        step = f"{record.attempt.phase}->{after.attempt.phase if after.attempt else after.results[role].outcome}"
        cause = {"reason": event.reason, "cause": event.message} if isinstance(event, Failed) else {}
        log.info("upgrade.advanced", transition=step, request=record.attempt.request.id, **cause)
        return after

    def _accept(self, record: Record) -> Record:
        """Starts an attempt for the first valid request of a daemon, if there is one, and returns the record."""
        for role, inbox in self._inboxes.items():
            if not inbox.has(REQUEST):
                continue
            request, last = inbox.message(REQUEST, Request), record.results.get(role)
            if request is None or (last is not None and last.request_id == request.id):
                log.warning("upgrade.request_ignored", role=role, cause="it is invalid or was answered")
                inbox.remove(REQUEST)
                continue
            attempt = Attempt(
                state.PREPARING,
                role,
                request,
                previous=self._installation.current.resolve().name,
                candidate=f"release.{secrets.token_hex(4)}",
                roles=tuple(
                    other for other in self._installation.roles() if other == role or self._host.is_wanted(other)
                ),
            )
            record = Record(attempt, record.results)
            try:
                self._installation.save(record)
            except OSError:  # the space of the staged bundle lets a full disk record the refusal
                inbox.clear()
                self._installation.save(record)
            break
        return record

    def _prepare(self, attempt: Attempt) -> Event:
        """Verifies and unpacks the staged release, tests its updater, and returns Prepared or Failed."""
        previous, candidate = self._directories(attempt)
        inbox, version = self._inboxes[attempt.role], ""
        try:
            inbox.remove(REQUEST)
            for leftover in (self._work, candidate):
                remove_tree(leftover, ignore_errors=True)
            check_space(self._installation.programs, 0)
            release = unpack.verified_metadata(inbox, pin=self._installation.pin.read_bytes())
            version, installed = release.version, release_in(previous)
            if installed is not None and installed.id == release.id:
                return Prepared(version, already_installed=True)
            release.check_order(installed)
            if AGENT in self._installation.roles() and not self._host.owner_allows(previous):
                message = f"the device's owner does not allow upgrades: {OWNER_REMEDY}"
                return Failed(OWNER_FORBIDS, message, retryable=True, version=version)
            self._work.mkdir(mode=0o700)
            unpack.unpack(release, inbox, roles=self._installation.roles(), work=self._work, destination=candidate)
        except CloudlessError as error:
            return Failed(error.reason, str(error), retryable=error.retryable, version=version)
        except OSError as error:
            return _failure(error, version=version)
        try:
            self._host.check_updater(candidate)
        except OSError as error:
            return Failed("DoesNotStart", f"the new updater does not start: {error.strerror}", version=version)
        return Prepared(version)

    def _try(self, attempt: Attempt) -> Event:
        """Switches to the candidate release, and watches its daemons until the trial has a verdict."""
        previous, candidate = self._directories(attempt)
        try:
            self._switch(attempt, release=candidate, replaced=previous)
            verdict: Watch | Completed | Failed = state.start_watch(attempt, now_ms=self._host.now_ms())
            while isinstance(verdict, Watch):
                self._host.sleep(_POLL_S)
                daemons = [
                    dataclasses.replace(self._host.observe(role), health=self._inboxes[role].message(HEALTH, Health))
                    for role in attempt.roles
                ]
                verdict = state.judge(verdict, daemons, now_ms=self._host.now_ms())
        except OSError as error:
            return _failure(error)
        if isinstance(verdict, Failed):
            with contextlib.suppress(OSError):
                lines = self._host.log(verdict.role).strip()[-_LOG_CHARS_MAX:]
                return dataclasses.replace(verdict, message=f"{verdict.message}. Its last log lines:\n{lines}")
        return verdict

    def _commit(self, attempt: Attempt) -> Event:
        """Marks the new release as good, and updates the pinned root if the release has rotated it."""
        installation = self._installation
        previous, candidate = self._directories(attempt)
        with contextlib.suppress(FileNotFoundError, metadata.ReleaseRefused):  # root has changed the pin meanwhile
            pin = installation.pin.read_bytes()
            if (rotated := metadata.load(candidate).verify(pin)) != pin:
                write_atomic(installation.pin, rotated, mode=0o644, durable=True)
        releases.mark_good(installation, release=candidate, replaced=previous)
        self._host.reload()
        return Completed()

    def _revert(self, attempt: Attempt) -> Event:
        """Switches back to the previous release, and restarts the daemons."""
        previous, candidate = self._directories(attempt)
        self._switch(attempt, release=previous, replaced=candidate)
        return Completed()

    def _switch(self, attempt: Attempt, *, release: Path, replaced: Path) -> None:
        """Points the links and units at a release, reloads systemd, and restarts the daemons."""
        releases.switch(self._installation, self._installation.roles(), release=release, replaced=replaced)
        self._host.reload()
        self._host.restart(attempt.roles)

    def _tidy(self) -> None:
        """Deletes the work directory and old releases."""
        installation = self._installation
        remove_tree(self._work, ignore_errors=True)
        try:
            releases.remove_old(installation.programs, keep=(installation.current, installation.good))
        except OSError as error:
            log.warning("upgrade.old_release_kept", cause=str(error))

    def _directories(self, attempt: Attempt) -> tuple[Path, Path]:
        """Returns the directories of the previous release and of the candidate."""
        return self._installation.programs / attempt.previous, self._installation.programs / attempt.candidate


def _failure(error: OSError, *, version: str = "") -> Failed:
    """Returns a retryable failure for the OS error, with its own reason if the disk is full."""
    reason = TOO_LITTLE_DISK if error.errno in (errno.ENOSPC, errno.EDQUOT) else "UpdaterFailed"
    return Failed(reason, f"the updater failed: {error}", retryable=True, version=version)
