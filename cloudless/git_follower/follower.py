"""Polls the repositories of a namespace's apps. It reports only changes, so an idle poll writes nothing."""

import logging
import subprocess
import sys
import threading
import time
from collections.abc import Callable
from typing import Any, Final

from cloudless.api.v1 import app_follower_pb2 as pb
from cloudless.deploy.pulls import IMAGES_PENDING
from cloudless.errors import CloudlessError, FailedPrecondition, Unavailable
from cloudless.git_follower.api import Api
from cloudless.git_follower.remote import Remote
from cloudless.resources.app.git import FETCHING, INTERVAL_MS, NOTIFY_GAP_MS

log = logging.getLogger(__name__)

FAILURES_REPORTED: Final = 3  # in a row, so that a link that drops a poll now and then causes no events
DEPLOY_S: Final = 900
RETRY_LATER: Final = 75  # the exit status of `deploy`, as in sysexits.h
_RETRY_S: Final = 5.0
_PULL_POLL_S: Final = 15.0  # each poll fetches and renders the commit again
_ONE_AT_A_TIME: Final = threading.Lock()

Deploy = Callable[[pb.GitWork, pb.GetGitSecretsResponse], None]


def run(api: Api) -> None:
    """Follows the assigned apps forever, with one thread for each, so that a slow server delays no other."""
    pollers: dict[str, Poller] = {}
    version = ""
    while True:
        try:
            response = api.call("WaitForGitWork", pb.WaitForGitWorkRequest(known_version=version))
        except CloudlessError as error:
            log.warning("cannot reach the coordinators: %s", error)
            time.sleep(_RETRY_S)
            continue
        version, assigned = response.version, {work.app: work for work in response.work}
        for name in pollers.keys() - assigned.keys():
            pollers.pop(name).assign(None)
        for name, work in assigned.items():
            if name in pollers:
                pollers[name].assign(work)
            else:
                pollers[name] = Poller(api, work, deploy_in_subprocess)
                threading.Thread(target=pollers[name].run, name=name, daemon=True).start()


class Poller:
    """Polls one app's repository. `deploy` settles the commit of its work. It raises Unavailable to be retried, and
    FailedPrecondition if the commit is at fault."""

    def __init__(self, api: Api, work: pb.GitWork, deploy: Deploy) -> None:
        self._api, self._deploy = api, deploy
        self._work: pb.GitWork | None = work
        self._woken = threading.Event()
        self._secrets: tuple[str, Any] | None = None  # with their version
        self._failures = 0
        self._notified_at_ms = work.state.notified_at_ms

    def assign(self, work: pb.GitWork | None) -> None:
        """Replaces the poller's work, and wakes it if the work is new, withdrawn or triggered again."""
        before, self._work = self._work, work
        if work is None or before is None or _trigger(work) != _trigger(before):
            self._woken.set()

    def run(self) -> None:
        """Polls the app's repository while it has work, waiting between polls and surviving any error."""
        while (work := self._work) is not None:
            try:
                delay_s = self.poll(work)
            except Exception:  # one app must not end the others, nor stop being followed
                log.exception("%s: unexpected error", work.app)
                delay_s = INTERVAL_MS / 1000
            self._woken.wait(delay_s)
            self._woken.clear()

    def poll(self, work: pb.GitWork) -> float:
        """Polls the repository once, and returns the seconds until the next poll."""
        interval_s = (work.source.interval_ms or INTERVAL_MS) / 1000
        try:
            self._follow(work)
        except CloudlessError as error:
            if error.reason == IMAGES_PENDING:  # no failure; the coordinator abandons a pull that nobody asks about
                return min(interval_s, _PULL_POLL_S)
            self._failed(work, error)
            return min(interval_s, _RETRY_S * 2.0 ** min(self._failures - 1, 16))
        self._failures = 0
        notified, self._notified_at_ms = work.state.notified_at_ms != self._notified_at_ms, work.state.notified_at_ms
        # The coordinators drop the webhook calls that follow one closely.
        return min(interval_s, NOTIFY_GAP_MS / 1000) if notified else interval_s

    def _follow(self, work: pb.GitWork) -> None:
        """Reports a new head or host key, and deploys the commit if it is in the fetching phase."""
        state, secrets = work.state, self._read_secrets(work)
        remote = Remote(work.source, secrets.credentials, state.host_key)
        try:
            head = remote.head()
        finally:
            if remote.host_key != state.host_key:
                self._report(work, host_key=remote.host_key)
        if head != state.commit.id:
            log.info("%s: new commit %s", work.app, head)
            self._report(work, found=head)
        if state.phase == FETCHING:
            try:
                self._deploy(work, secrets)
            except FailedPrecondition as error:
                self._report(work, failure=str(error))
        if state.fetch_error:
            self._report(work, fetch_error="")

    def _read_secrets(self, work: pb.GitWork) -> Any:
        """Returns the app's secrets, fetched once per version even if unusable, because each attempt is audited."""
        if self._secrets is None or self._secrets[0] != work.secrets_version:
            try:
                found = self._api.call("GetGitSecrets", pb.GetGitSecretsRequest(app=work.app))
            except CloudlessError as error:
                if not error.reason.startswith("Secret"):
                    raise
                found = error
            self._secrets = work.secrets_version, found
        if isinstance(found := self._secrets[1], CloudlessError):
            raise found.copy()
        return found

    def _failed(self, work: pb.GitWork, error: CloudlessError) -> None:
        """Counts a failed poll, and reports it once several have failed in a row or a user is waiting."""
        self._failures += 1
        if self._failures <= FAILURES_REPORTED:
            log.warning("%s: %s", work.app, error)
        # A user who has just asked for a poll is waiting for its result.
        is_due = self._failures >= FAILURES_REPORTED or (work.state.phase == FETCHING and error.reason != "HeadMoved")
        if is_due and not work.state.fetch_error and error.reason != "GitWorkOutdated":
            try:
                self._report(work, fetch_error=str(error))
            except CloudlessError as unreported:
                log.debug("%s: %s", work.app, unreported)

    def _report(self, work: pb.GitWork, **news: Any) -> None:
        """Reports progress and updates `work`, because the next poll may begin before the new state arrives."""
        request = pb.ReportGitProgressRequest(app=work.app, epoch=work.state.epoch, commit=work.state.commit, **news)
        work.state.CopyFrom(self._api.call("ReportGitProgress", request).state)


def _trigger(work: pb.GitWork) -> tuple[object, ...]:
    """Returns the values whose change triggers an immediate poll."""
    return work.state.epoch, work.state.notified_at_ms, work.secrets_version


def deploy_in_subprocess(work: pb.GitWork, secrets: pb.GetGitSecretsResponse) -> None:
    """Runs `deploy` in a subprocess, which bounds its time and memory and keeps the parser out of an idle follower."""
    command = [sys.executable, *(["-S"] if sys.flags.no_site else []), "-B", "-m", __package__, "deploy"]
    given = pb.GitDeployInput(work=work, secrets=secrets).SerializeToString()
    try:
        with _ONE_AT_A_TIME:
            done = subprocess.run(command, input=given, stdout=subprocess.PIPE, timeout=DEPLOY_S, check=False)
    except subprocess.TimeoutExpired:
        raise FailedPrecondition(f"fetching and rendering took more than {DEPLOY_S // 60} minutes") from None
    if done.returncode == RETRY_LATER:
        reason, _, message = done.stdout.decode(errors="replace").partition(" ")
        raise Unavailable(message, reason=reason)
    if done.returncode:
        raise FailedPrecondition(f"rendering crashed with status {done.returncode}; see the follower's log")
