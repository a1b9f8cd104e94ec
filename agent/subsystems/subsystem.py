"""Probes, loads and runs one subsystem, so that nothing which the device denies ends the agent."""

import asyncio
from collections.abc import Awaitable, Callable, Iterable, Sequence
from dataclasses import KW_ONLY, dataclass
from typing import Final, Protocol

import structlog

from cloudless.aio.backoff import Backoff
from cloudless.aio.waiting import first_of
from cloudless.errors import CloudlessError, FailedPrecondition

log = structlog.get_logger(__name__)

type Job = Callable[[], Awaitable[object]]
type Need = Callable[[], str]  # a probe, which returns why the device lacks something, or an empty string

OFF: Final = "SubsystemOff"
# Any other exception is a defect, after which no state can be trusted, so it ends the agent.
_DENIALS: Final = (OSError, ImportError, CloudlessError)
RECOVERED_S: Final = 10.0  # a job that has run for this long works again
_RETRY_S_MAX: Final = 300.0
_REASON_LENGTH_MAX: Final = 300


class Part(Protocol):
    def jobs(self) -> Iterable[Job]:
        """Lists the background work, which starts in this order. A job that fails is called again later."""


@dataclass(eq=False)
class Subsystem[PartT: Part]:
    """Loads and runs one optional part of the agent. Event loop only. `load` imports and builds the part. `changed` is
    called when `why_off` changes.

    The part is loaded by the first use of `part`, or when `until_used` returns. Without that, it is loaded at once.
    """

    name: str
    load: Callable[[], PartT]
    _: KW_ONLY
    changed: Callable[[], None]
    needs: Sequence[Need] = ()
    until_used: Job | None = None

    def __post_init__(self) -> None:
        self._part: PartT | None = None
        self._is_loaded = asyncio.Event()
        self._failures: dict[object, str] = {}  # by the job or resource that has failed
        self._lacks = ""

    @property
    def why_off(self) -> str:
        """Returns the reason why the subsystem does not work, or an empty string."""
        return "; ".join(dict.fromkeys(filter(None, (self._lacks, *self._failures.values()))))[:_REASON_LENGTH_MAX]

    @property
    def loaded(self) -> PartT | None:
        """Returns the part if the node has used it."""
        return self._part

    @property
    def part(self) -> PartT:
        """Returns the part, and loads it if necessary. Raises FailedPrecondition (SubsystemOff)."""
        if self._part is None:
            if self._lacks:
                raise self._off()
            try:
                self._part = self.load()
            except _DENIALS as error:
                self.report(self.load, _first_error_message(error))
                raise self._off() from error
            self.report(self.load, "")
            self._is_loaded.set()
            log.debug("subsystem.loaded", subsystem=self.name)
        return self._part

    def probe(self) -> None:
        """Checks the needs. Call it before the node first describes itself."""
        self._lacks = next(filter(None, (need() for need in self.needs)), "")
        if self._lacks:
            log.info("subsystem.off", subsystem=self.name, cause=self._lacks)

    def report(self, what: object, cause: str) -> None:
        """Records why one job or resource of the subsystem fails. An empty cause means that it works again."""
        before = self.why_off
        self._failures[what] = cause
        if self.why_off != before:
            if cause:
                log.warning("subsystem.off", subsystem=self.name, cause=cause)
            else:
                log.info("subsystem.recovered", subsystem=self.name)
            self.changed()

    async def run(self) -> None:
        """Runs the part's jobs once it is used. Returns when they have ended, or at once if a need is not met."""
        if self._lacks:
            return
        if self.until_used is not None and self._part is None:
            await first_of(self._is_loaded.wait, self.until_used)
        backoff = Backoff(first_s=1.0, max_s=_RETRY_S_MAX)
        while (part := self.if_possible()) is None:  # noqa: ASYNC110 (nothing announces that a denial has ended)
            await asyncio.sleep(backoff.fail())
        async with asyncio.TaskGroup() as group:
            for job in part.jobs():
                group.create_task(self._keep_running(job))

    def if_possible(self) -> PartT | None:
        """Returns the part like `part`, or None if the subsystem is off."""
        try:
            return self.part
        except FailedPrecondition:
            return None

    async def _keep_running(self, job: Job) -> None:
        """Runs a job until it returns. Reports each denial by the device, and retries with backoff."""
        backoff = Backoff(first_s=1.0, max_s=_RETRY_S_MAX)

        def recovered() -> None:
            """Resets the backoff, and clears the job's reported failure."""
            backoff.reset()
            self.report(job, "")

        while True:
            timer = asyncio.get_running_loop().call_later(RECOVERED_S, recovered)
            try:
                await job()
            except* _DENIALS as errors:
                if (task := asyncio.current_task()) is not None and task.cancelling():
                    raise asyncio.CancelledError from errors  # its clean-up has failed, and the agent is stopping
                self.report(job, _first_error_message(errors))
            else:
                self.report(job, "")
                return
            finally:
                timer.cancel()
            await asyncio.sleep(backoff.fail())

    def _off(self) -> FailedPrecondition:
        """Returns the error that says why the subsystem is off on this node."""
        return FailedPrecondition(
            f"the subsystem {self.name} is off on this node: {self.why_off}",
            reason=OFF,
            remedy="run `cloudless-agent doctor` on the device",
        )


def _first_error_message(error: BaseException) -> str:
    """Returns the message, or else the type's name, of the error or of a group's first leaf."""
    while isinstance(error, BaseExceptionGroup):
        error = error.exceptions[0]
    return str(error) or type(error).__name__
