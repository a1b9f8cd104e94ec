"""Submits the missing items of a batch, and hands their outcomes to the collector as they come."""

from __future__ import annotations

import itertools
import re
import time
from collections import Counter, defaultdict, deque
from collections.abc import Sequence, Set
from typing import Final

from cloudless.batch import definition, halting, pages, runs, slots, submission
from cloudless.batch.core import artifacts, batches
from cloudless.batch.core.artifacts import Span
from cloudless.batch.files import paths
from cloudless.batch.model import COLLECTING, MapOptions, MapSummary, Observer
from cloudless.batch.nodes import NodeWatch
from cloudless.batch.outputs import trial
from cloudless.batch.outputs.collection import HELD, LAST, SECOND_RUN, Collector
from cloudless.batch.remote import Remote
from cloudless.batch.transfer.supply import Supply
from cloudless.errors import CloudlessError, FailedPrecondition, ResourceExhausted
from cloudless.wording import counted

POLL_S: Final = 0.1
POLL_S_MAX: Final = 1.0
POLL_S_PER_RUN: Final = 0.02
PAGES_MAX: Final = 1000  # live runs of one batch
RESUBMISSIONS_MAX: Final = 2  # of an item whose input or result is lost, while no other succeeds
SLOTS_PERIOD_S: Final = 5.0
_WAITING_MAX: Final = 4  # results that are held for a trial, since the very last item may be unfit for one
_SETTLED_S: Final = 1.5  # without a question, after which a detaching client leaves
_UNSTARTED_S_MAX: Final = 20.0
_ENDING_S_MAX: Final = 5.0
_RELAYED_BYTES_NOTED: Final = 32 * 2**20
_LIMITS: Final = "the container of a batch has limits only with --jobs, together with --cpu and --memory"
_IS_RELAYED: Final = (
    "note: files pass a coordinator, because some nodes do not reach this machine; "
    "if they are on its network, let its firewall accept connections to this program"
)
_WAS_AWAY: Final = (
    "note: items could not start while this machine was away, and are sent again; "
    "after Ctrl-C or with --detach, a batch goes on without it"
)
_LOSSES: Final = (artifacts.MISSING, batches.INPUT_MISSING)


class Driver:
    """Submits a batch's items and polls for their outcomes. `planned` has the items that have to run, and `known` the
    keys of all items."""

    def __init__(
        self,
        remote: Remote,
        supply: Supply,
        submitter: submission.Submitter,
        collector: Collector,
        summary: MapSummary,
        observer: Observer,
        options: MapOptions,
        *,
        planned: Sequence[pages.Planned],
        known: Set[str],
    ) -> None:
        self._remote, self._supply, self._submitter, self._collector = remote, supply, submitter, collector
        self._summary, self._observer, self._options = summary, observer, options
        self._open = {item.key: item for item in planned}  # the items without an outcome
        self._known = set(known)
        self._todo: deque[str] = deque()
        self._next_round: list[str] = []  # items that run again when all others have ended, and see their results
        self._held: list[runs.Outcome] = []  # results that are taken again after that
        self._has_had_round: set[str] = set()
        # The programs and modules that items have lacked, by the failure's code, and whether they could be added.
        self._added: dict[str, dict[str, bool]] = defaultdict(dict)
        self._has_system: bool | None = None  # None: no item has missed it
        self._pages: list[runs.Page] = []
        self._resubmitted: Counter[str] = Counter()
        self._waits_for_room, self._keeps_others, self._polled_s = False, False, time.monotonic()
        self._noted: set[str] = set()
        self._began_s = time.monotonic()
        self._halt = halting.policy_of(options.halt)
        self._slots, self._slots_due_s = 0, 0.0
        self._ended_s: deque[float] = deque()  # with --halt: when each item of the last second ended

    def attach(self) -> None:
        """Takes over the runs of an earlier call. What has failed in those is missing, and runs again."""
        self._pages = list(runs.existing(self._remote))
        has_other_settings = self._apply_settings()
        # Collecting may take long, and an interrupt meanwhile must not leave the live runs without their files.
        self._summary.is_submitted = any(run.is_live for run in self._pages)
        self._summary.needs_client = self._summary.is_submitted
        failed: dict[str, runs.Outcome] = {}
        for page in self._pages:
            self._activity(COLLECTING)
            found = runs.outcomes(self._remote, page)
            self._take([outcome for outcome in found if not outcome.code])
            failed |= {
                outcome.key: outcome for outcome in found if outcome.code and outcome.code != batches.INPUT_MISSING
            }
        if has_other_settings and (count := self._summary.succeeded):
            what = f"{counted(count, 'item')} had finished under the earlier options of this batch, such as its nodes"
            self._observer.note(f"warning: {what}")
        pending = {page.keys[at] for page in self._pages if page.is_live for at in page.open}
        if self._options.at_most_once:  # the user has not seen these failures yet
            self._take([outcome for key, outcome in failed.items() if key not in pending])
        waiting = {*pending, *self._next_round, *(outcome.key for outcome in self._held)}
        self._todo = deque(key for key in self._open if key not in waiting)
        self._summary.is_submitted = bool(pending)
        if pending & self._open.keys():
            self._observer.note(
                f"{self._summary.batch} still runs, with {counted(len(pending & self._open.keys()), 'item')} left"
            )
        for page in [run for run in self._pages if not run.is_live]:
            self._retire(page)
        self._summary.needs_client = bool(pending)
        if self._pages:
            self._supplied()
            self._supply.announce()

    def _supplied(self) -> list[Span]:
        """Returns the files that sent items may still need from this machine, and adds them to the supply."""
        found: list[Span] = []
        for page in (run for run in self._pages if run.is_live):
            self._submitter.prepare()
            for planned in filter(None, (self._open.get(page.keys[at]) for at in sorted(page.open) if page.on_demand)):
                found += planned.supplied(self._supply, page.groups[0])
        return found

    def hand_over(self, *, is_interrupted: bool = False) -> None:
        """Gives the coordinators the files that the sent items need, so that they go on without this machine."""
        if not self._summary.needs_client:
            return
        try:
            spans = self._supplied()
            size_bytes = sum(span.size for span in {*spans, *self._supply.shared})
            if is_interrupted and size_bytes > artifacts.PART_BYTES:
                what = f"sending up to {size_bytes / 1e6:.0f} MB, so that the batch can go on without this machine"
                self._observer.note(f"{what}; another Ctrl-C skips that")
            self._supply.hand_over(spans, told=lambda size: self._activity(f"sending: {size / 1e6:.0f} MB"))
        except CloudlessError as error:
            self._observer.note(f"warning: the coordinators do not have all inputs: {error.message}")
        else:
            self._summary.needs_client = False

    def _apply_settings(self) -> bool:
        """Handles runs with other settings, and returns whether there are any. A live run keeps its settings. If none
        of its items runs, as after a mistyped selector, it is replaced."""
        remote, wanted = self._remote, definition.settings_of(self._options)
        if not self._pages or (stored := remote.settings()) in (None, wanted):
            return False
        if not runs.live(remote):
            return True
        is_own = all(self._known.issuperset(page.keys) for page in self._pages)
        is_working = any(node.items or not node.reason for node in remote.nodes())
        if is_own and not is_working and not (stored or "").startswith(definition.ONCE):
            runs.cancel(remote)
        else:
            remedy = f"to apply the new ones, run `cloudlessctl map --cancel {remote.workflow}` first"
            self._observer.note(f"warning: the items that were sent before keep their earlier options; {remedy}")
        return True

    def abandon(self) -> None:
        """Cancels the batch's runs, and cleans up after them."""
        runs.cancel(self._remote)
        self._clean_up()

    def finish(self) -> None:
        """Submits items and collects outcomes until all are done, or the batch halts or detaches."""
        nodes, summary = NodeWatch(self._remote, self._summary, self._observer.note), self._summary
        while self._open and not (self._options.detach and not self._todo) and not self._has_halted():
            started_s = time.monotonic()
            self._supply.answers.access.ask_user(self._observer.confirm)
            if len(self._next_round) + len(self._held) == len(self._open):
                self._begin_round()
            has_submitted = self._submit()
            if not (has_submitted and self._todo) or time.monotonic() - self._polled_s > self._period_s():
                self._poll()
            try:
                nodes.check(has_worked=bool(summary.succeeded or summary.failed))
                self._supply.check(is_stuck=nodes.is_stuck)
            except FailedPrecondition:
                self.abandon()
                raise
            if self._supply.on_demand and self._options.direct and summary.traffic.sent_relayed > _RELAYED_BYTES_NOTED:
                self._once(_IS_RELAYED)
            self._observer.activity(
                summary, nodes.waits_for if not summary.succeeded or "waiting" in nodes.waits_for else ""
            )
            if self._open and not has_submitted:
                time.sleep(max(0.0, started_s + self._period_s() - time.monotonic()))
        if not self._open or summary.halted:
            summary.needs_client = False
            self._clean_up()
        elif self._supply.answers.has_shared:
            self._see_first_items(nodes)
        self.hand_over()

    def _begin_round(self) -> None:
        """Runs the items that must see the results of all others, and then takes the results that have waited."""
        if not self._next_round:
            held, self._held = self._held, []
            self._take(sorted(held, key=lambda outcome: self._open[outcome.key].item.number))
            return
        self._renew()
        self._todo.extend(self._next_round)
        self._next_round = []

    def _renew(self) -> None:
        self._supply.answers.project.renew()
        self._submitter.forget()

    def _see_first_items(self, nodes: NodeWatch) -> None:
        """Stays until the first items have opened what their script needs, so that this can be sent for the others."""
        answers, working_s = self._supply.answers, time.monotonic() + _UNSTARTED_S_MAX
        while time.monotonic() < max(working_s, answers.asked_s) + _SETTLED_S and not nodes.is_stuck:
            self._activity("waiting for the first items to open their files")
            answers.access.ask_user(self._observer.confirm)
            nodes.check(has_worked=True)
            if not runs.live(self._remote):
                return
            if any(node.items for node in self._remote.nodes()):
                working_s = min(working_s, time.monotonic())
            time.sleep(POLL_S)

    def _once(self, note: str) -> None:
        """Shows a note, unless it was already shown."""
        if note not in self._noted:
            self._noted.add(note)
            self._observer.note(note)

    def _has_halted(self) -> bool:
        """Applies --halt, and returns whether the batch is over. The items that have not run stay missing."""
        if not self._options.halt:
            self._summary.halted = halting.cause_without_policy(self._summary, self._collector.without_stderr)
            if self._summary.halted:
                runs.cancel(self._remote)
                for page in self._pages:
                    self._take([outcome for outcome in runs.outcomes(self._remote, page) if not outcome.code])
            return bool(self._summary.halted)
        if self._halt is None or not (cause := self._halt.cause(self._summary)):
            return False
        running = len(self._open) - len(self._todo)
        if not self._summary.halted and running and not self._halt.is_now:
            self._observer.note(f"starting no more items, and waiting for {counted(running, 'item')}")
        self._summary.halted = self._summary.halted or f"--halt {self._options.halt}: {cause}"
        if running and self._halt.is_now:
            runs.cancel(self._remote)
            for page in self._pages:
                self._take(runs.outcomes(self._remote, page))
        return self._halt.is_now or not running

    def _allowance(self) -> int:
        """Returns how many items may be sent now. Nodes start whatever was sent, so --halt sends an item only for a
        free slot, or for short items, as many as end in half a second."""
        if self._collector.is_in_order:
            return int(len(self._todo) + len(self._next_round) == len(self._open) and not self._summary.halted)
        if self._halt is None:
            return len(self._todo)
        if (now_s := time.monotonic()) >= self._slots_due_s:
            self._slots, self._slots_due_s = slots.of_pool(self._remote.call, self._options), now_s + SLOTS_PERIOD_S
        while self._ended_s and self._ended_s[0] < now_s - 1:
            self._ended_s.popleft()
        window = 0 if self._summary.halted else max(self._slots, len(self._ended_s) // 2)
        return max(0, window - (len(self._open) - len(self._todo)))

    def _activity(self, text: str) -> None:
        """Reports the current activity and the summary to the observer."""
        self._observer.activity(self._summary, text)

    def _period_s(self) -> float:
        """Returns the time between polls, which is longer while the end is far, as polls take CPU from items."""
        ended, elapsed_s = self._summary.succeeded + len(self._summary.failed), time.monotonic() - self._began_s
        left_s = 0.0 if self._halt else elapsed_s * (len(self._open) / ended if ended else 0.5)
        return max(POLL_S, min(POLL_S_MAX, left_s / 10), POLL_S_PER_RUN * len(self._pages))

    def _submit(self) -> bool:
        """Submits the next page of items if that is possible, and returns whether it did."""
        if not self._todo or self._waits_for_room or len(self._pages) >= PAGES_MAX or not (count := self._allowance()):
            return False
        if self._collector.is_in_order and self._supply.answers.project.has_changes:
            self._renew()
            self._collector.begin_turn()
        if not self._submitter.is_defined:
            self._submitter.define()
        self._supply.announce()
        keys = list(itertools.islice(self._todo, min(count, runs.PAGE_ITEMS_MAX)))
        del keys[pages.page_length((self._open[key] for key in keys), on_demand=self._supply.on_demand) :]
        page = [self._open[key] for key in keys]
        try:
            self._pages.append(pages.submit(self._remote, self._supply, page, self._activity))
        except ResourceExhausted as error:
            if not self._pages:
                runs.delete_workflow(self._remote, [artifacts.SHARED_GROUP])
                raise
            self._observer.note(f"note: {error.message}; further inputs follow as results are collected")
            self._waits_for_room = True
            return False
        for _ in keys:
            self._todo.popleft()
        self._summary.is_submitted = self._summary.needs_client = True
        return True

    def _poll(self) -> None:
        """Collects new outcomes, and retires ended runs. Raises FailedPrecondition if one ended with items left."""
        for page in list(self._pages):
            self._take(runs.outcomes(self._remote, page))
            if page.is_live:
                continue
            if any(page.keys[at] in self._open for at in page.open):
                is_refused = "cannot start" in page.failure and "resources.limits" in page.failure
                remedy = _LIMITS if is_refused else "fix that, and repeat the command; it runs what is missing"
                self._retire(page)
                runs.delete_workflow(self._remote, [artifacts.SHARED_GROUP])
                raise FailedPrecondition(page.failure, reason="BatchEnded", remedy=remedy)
            self._retire(page)
        self._polled_s = time.monotonic()

    def _take(self, outcomes: Sequence[runs.Outcome]) -> None:
        """Passes each item's first outcome to the collector, and queues again the items whose files were lost."""
        own = [(self._open.pop(outcome.key), outcome) for outcome in outcomes if outcome.key in self._open]
        self._ended_s += [time.monotonic()] * (len(own) if self._halt else 0)
        found = [(item, outcome) for item, outcome in own if not outcome.code]
        lost = self._collector.succeeded(found, may_wait=self._fit_for_trial([item for item, _ in found]))
        if len(lost) < len(found):
            self._resubmitted.clear()  # a client that sleeps loses all waiting items each time
        if self._remote.inbox is not None and self._collector.has_journal and not self._options.at_most_once:
            held = {outcome.key for _, outcome in lost if outcome.code in (HELD, LAST)}  # for a call after Ctrl-C
            for _, outcome in (pair for pair in found if pair[1].output.artifact and pair[1].key not in held):
                self._remote.inbox.release(Span.parse(outcome.output.artifact))
        for item, outcome in (*lost, *((item, outcome) for item, outcome in own if outcome.code)):
            may_repeat = outcome.code == batches.INPUT_MISSING or not self._options.at_most_once
            if outcome.code == batches.INPUT_MISSING and (path := self._supply.catalogue.changed(item.digests)):
                what = f"{paths.shown(path)} changed before a node had it; repeat the command"
                self._collector.failed(item, runs.Outcome(outcome.key, batches.Output(), outcome.code, what))
            elif outcome.code in (HELD, LAST):
                self._has_had_round.update([outcome.key] if outcome.code == HELD else [])
                self._open[outcome.key] = item
                self._held.append(outcome._replace(code="", message=""))
            elif outcome.code in SECOND_RUN and may_repeat and outcome.key not in self._has_had_round:
                self._has_had_round.add(outcome.key)
                self._open[outcome.key] = item
                self._next_round.append(outcome.key)
            elif may_repeat and (outcome.code == trial.UNCONFIRMED or self._adds_software(outcome)):
                self._open[outcome.key] = item
                self._todo.append(outcome.key)
            elif outcome.code in _LOSSES and may_repeat and self._resubmitted[outcome.key] < RESUBMISSIONS_MAX:
                if outcome.message == batches.CLIENT_AWAY:
                    self._once(_WAS_AWAY)
                self._resubmitted[outcome.key] += 1
                self._open[outcome.key] = item
                self._todo.append(outcome.key)
            else:
                self._collector.failed(item, outcome)

    def _fit_for_trial(self, ended: Sequence[pages.Planned]) -> set[str]:
        """Returns the keys of the ended items that come after all open ones in the inputs, and may run again."""
        options, needs_each = self._options, self._halt is not None and self._halt.counts != "fail"
        if not options.merge or options.at_most_once or options.detach or needs_each or self._collector.is_in_order:
            return set()
        return {
            planned.key
            for planned in sorted(ended, key=lambda planned: planned.item.number)[-_WAITING_MAX:]
            if planned.key not in self._has_had_round
            and all(other.item.number < planned.item.number for other in reversed(self._open.values()))
        }

    def _adds_software(self, outcome: runs.Outcome) -> bool:
        """Adds what an item has lacked of the user's software, and returns whether the item should run again."""
        if outcome.code == batches.SYSTEM_MISSING:
            if self._has_system is None:
                self._has_system = self._submitter.add_system()
            return self._has_system
        adders = {
            batches.PROGRAM_MISSING: self._submitter.add_programs,
            batches.MODULE_MISSING: self._submitter.add_modules,
        }
        if outcome.code not in adders:
            return False
        names, added = re.findall(r"it (?:needs|looks for) the \w+ ([^;]+)", outcome.message), self._added[outcome.code]
        if new := [name for name in names if name not in added]:
            added |= dict.fromkeys(new, adders[outcome.code](new))
        is_first = (attempt := f"{outcome.key} {names}") not in self._has_had_round
        self._has_had_round.add(attempt)
        return is_first and any(added.values())  # one package may have several

    def _retire(self, page: runs.Page) -> None:
        """Stops tracking a run and deletes it, unless it has results for another command line's items."""
        self._pages.remove(page)
        self._waits_for_room = False
        if self._known.issuperset(page.keys):
            runs.delete(self._remote, page)
        elif not self._keeps_others:
            self._keeps_others = True
            self._observer.note(
                "note: the fabric keeps results of other or earlier inputs for 30 days; "
                f"`cloudlessctl delete workflow {self._remote.workflow}` discards them"
            )

    def _clean_up(self) -> None:
        """Deletes the runs that have ended. A run ends a moment after its last item, so it waits for that."""
        deadline_s = time.monotonic() + _ENDING_S_MAX
        for page in list(self._pages):
            runs.outcomes(self._remote, page)
            while page.is_live and not page.open and time.monotonic() < deadline_s:
                time.sleep(POLL_S)
                runs.outcomes(self._remote, page)
            if not page.is_live:
                self._retire(page)
        runs.delete_workflow(self._remote, [artifacts.SHARED_GROUP])
        if self._remote.inbox is not None and not (self._pages or self._keeps_others):
            self._supply.close()  # a copy of an item may still deliver its result
            self._remote.inbox.remove()
