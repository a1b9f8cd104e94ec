"""Runs the service that keeps the guest running from login on, reports to it, and keeps the host awake for it.

One shell in the guest takes a line with each report, and answers with a line. WSL keeps a distribution running only
while such a process from Windows lasts.
"""

import json
import logging
import logging.handlers
import re
import subprocess
import threading
import time
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager, suppress
from typing import Final, NoReturn

import psutil
import wakepy

from cloudless.errors import CloudlessError, FailedPrecondition, Unavailable
from cloudless.host_program.guest import NOT_ISOLATED, REPORT_DIRECTORY, STOPPED, Guest
from cloudless.host_program.home import Home
from cloudless.host_program.programs import NO_WINDOW
from cloudless.host_program.report import Reporter
from cloudless.host_program.system import System

REPORTING: Final = "reporting"  # the state in which all is well; any other is a sentence about a problem
_REFUSED: Final = "it has stopped the guest: "
_INTERVAL_S: Final = 1
_ISOLATION_INTERVAL_S: Final = 20
_REFUSED_INTERVAL_S: Final = 5
_ANSWER_TIMEOUT_S: Final = 60
_RETRY_DELAY_S_MAX: Final = 60
_LOG_BYTES_MAX: Final = 2**20
# The guest is not trusted, so nothing else of its output is used.
_ANSWER: Final = re.compile(rb"(awake|idle) (\d{1,15})\r?\n")

# An agent that was killed may have left its file behind, so every 30th round asks systemd, which is slow.
# /proc/stat counts in hundredths of a second.
_RELAY: Final = f"""mkdir -p {REPORT_DIRECTORY}
cd {REPORT_DIRECTORY}
round=0 has_agent=true
while read -r now report; do
  if [ "$now" != - ]; then
    behind=$((now - $(date +%s)))
    [ "${{behind#-}}" -le 10 ] || date -s "@$now" >/dev/null || :
  fi
  printf '%s\\n' "$report" >report.new
  mv report.new report.json
  wish=idle
  if [ -e keep-awake ]; then
    if [ $((round += 1)) -eq 30 ]; then
      round=0 has_agent=true
      systemctl -q is-active cloudless-agent || has_agent=false
    fi
    if $has_agent; then wish=awake; fi
  else
    has_agent=true
  fi
  read -r _ user nice system _ _ irq softirq _ </proc/stat
  echo "$wish $((user + nice + system + irq + softirq))"
done
"""

log = logging.getLogger(__name__)


def process_of(home: Home) -> psutil.Process | None:
    """Returns the service's process, if it runs."""
    state = home.service_state()
    with suppress(psutil.Error, LookupError):
        process = psutil.Process(state["pid"])
        # After a reboot, another program may have the number.
        if process.cmdline()[-2:] == [str(home.archive), "service"]:
            return process
    return None


def refusal_in(home: Home) -> str:
    """Returns why the service has stopped the guest as not isolated, or an empty string."""
    state = str(home.service_state().get("state", ""))
    return state.removeprefix(_REFUSED) if state.startswith(_REFUSED) else ""


class Service:
    def __init__(self, system: System, guest: Guest) -> None:
        self._system, self._guest = system, guest
        self._state = ""
        self._retry_delay_s = 1

    def run(self) -> NoReturn:
        """Runs until the process is terminated. Raises FailedPrecondition if the service already runs."""
        home = self._system.home
        if (running := process_of(home)) and running != psutil.Process():
            raise FailedPrecondition(f"the service already runs, as process {running.pid}")
        file = logging.handlers.RotatingFileHandler(home.log, maxBytes=_LOG_BYTES_MAX, backupCount=1, encoding="utf-8")
        logging.basicConfig(handlers=[file], format="%(asctime)s %(message)s")
        log.setLevel(logging.INFO)
        if cause := refusal_in(home):  # only the owner's `start` lifts it, because even a check would boot the guest
            self._refuse(cause)
        self._enter("it is starting the guest")
        while True:
            try:
                self._guest.start()
                self._guest.check_isolation()
                self._report()
            except (CloudlessError, OSError) as error:
                if getattr(error, "reason", "") == NOT_ISOLATED:
                    self._refuse(str(error))
                self._enter(str(error))
            except Exception as error:  # Windows would not start the service again before the next login
                log.exception("unexpected error")
                self._enter(f"it failed with {error!r}; see {home.log}")
            time.sleep(self._retry_delay_s)
            self._retry_delay_s = min(2 * self._retry_delay_s, _RETRY_DELAY_S_MAX)

    def _refuse(self, cause: str) -> NoReturn:
        """Keeps a guest that can reach the host stopped, also if something else starts it."""
        is_first = True
        while True:
            try:
                if is_first or self._guest.state() != STOPPED:
                    self._guest.stop()
                is_first = False
                self._enter(f"{_REFUSED}{cause}")
            except (CloudlessError, OSError) as error:
                self._enter(f"{cause}, and it cannot be stopped: {error}")
            time.sleep(_REFUSED_INTERVAL_S)

    def _report(self) -> NoReturn:
        """Sends the guest a report every second, and keeps the host awake as it wishes, until an error is raised."""
        reporter, is_awake = Reporter(self._system), False
        with _relay(self._guest) as relay, _watching(self._guest) as openings, ExitStack() as wakefulness:
            while True:
                if openings:
                    raise openings[0]
                due_s = time.monotonic() + _INTERVAL_S
                report = reporter.report()
                is_wished, guest_s = _exchange(relay, report, sets_clock=not self._guest.follows_host_clock)
                reporter.count_cpu(guest_s=guest_s)
                self._enter(REPORTING)
                self._retry_delay_s = 1
                is_needed = is_wished and report["power"] == "mains"
                if is_needed and not is_awake:
                    # This prevents only sleep from idleness: a closed lid and the power button still work.
                    wakefulness.enter_context(wakepy.keep.running(on_fail=_log_failure))
                elif not is_needed:
                    wakefulness.close()
                is_awake = is_needed
                time.sleep(max(due_s - time.monotonic(), 0))

    def _enter(self, state: str) -> None:
        """Saves and logs the service's state, if it has changed."""
        if state == self._state:
            return
        with suppress(OSError):  # the disk is full, or Windows has a reader; the next report tries again
            self._system.home.save_service_state({"pid": psutil.Process().pid, "state": state})
            self._state = state
            log.info("%s", state)


def _log_failure(result: wakepy.ActivationResult) -> None:
    log.warning("cannot keep this computer awake: %s", result.get_failure_text())


@contextmanager
def _watching(guest: Guest) -> Iterator[list[CloudlessError]]:
    """Yields a list that gets the error once the guest loses its isolation. A thread checks, so no report is late."""
    found: list[CloudlessError] = []
    ended = threading.Event()

    def watch() -> None:
        """Checks the guest's isolation periodically, until it records a gap or the watch ends."""
        while not found and not ended.wait(_ISOLATION_INTERVAL_S):
            if opening := opening_of(guest):
                found.append(opening)

    thread = threading.Thread(target=watch, daemon=True)
    thread.start()
    try:
        yield found
    finally:
        ended.set()
        thread.join()  # a check that went on would boot a stopped distribution again


def opening_of(guest: Guest) -> CloudlessError | None:
    """Returns the error if the running guest is not isolated, and None if it is or does not answer."""
    try:
        guest.check_isolation()
    except CloudlessError as error:
        return error if error.reason == NOT_ISOLATED else None
    except OSError:
        pass
    return None


@contextmanager
def _relay(guest: Guest) -> Iterator[subprocess.Popen[bytes]]:
    """Runs the shell in the guest that takes the reports, and kills it when the block ends."""
    pipe, command = subprocess.PIPE, guest.command("sh", "-ec", _RELAY)
    with subprocess.Popen(
        command, bufsize=0, stdin=pipe, stdout=pipe, stderr=subprocess.DEVNULL, creationflags=NO_WINDOW
    ) as relay:
        try:
            yield relay
        finally:
            _kill(relay)


def _kill(relay: subprocess.Popen[bytes]) -> None:
    """Kills the relay with its children, because the ssh that limactl has started holds the pipes."""
    if relay.poll() is None:
        with suppress(psutil.Error):
            for child in psutil.Process(relay.pid).children(recursive=True):
                with suppress(psutil.Error):  # one that has ended must not spare the rest
                    child.kill()
        relay.kill()


def _exchange(relay: subprocess.Popen[bytes], report: dict[str, object], *, sets_clock: bool) -> tuple[bool, float]:
    """Sends a report. Returns whether the agent wants the host awake, and the guest's CPU time in seconds."""
    assert relay.stdin and relay.stdout  # noqa: PT018
    watchdog = threading.Timer(_ANSWER_TIMEOUT_S, _kill, [relay])
    watchdog.daemon = True
    watchdog.start()
    try:
        relay.stdin.write(f"{int(time.time()) if sets_clock else '-'} {json.dumps(report)}\n".encode())
        answer = _ANSWER.fullmatch(relay.stdout.readline(64))
    except OSError:
        answer = None
    finally:
        watchdog.cancel()
    if not answer:
        raise Unavailable("the guest has stopped or does not answer; the service is starting it again")
    return answer[1] == b"awake", int(answer[2]) / 100
