"""Acts on the checks before and after an installation: shows their warnings, and stops at a problem."""

from collections.abc import Iterable, Sequence

from cloudless.ctl.app import App
from cloudless.ctl.commands.doctor import smoke_test
from cloudless.ctl.commands.machine import ports
from cloudless.ctl.commands.machine.preflight import Plan
from cloudless.ctl.commands.machine.ssh import Remote
from cloudless.errors import FailedPrecondition
from cloudless.findings import OK, PROBLEM, WARNING, Diagnosis


def before(app: App, remote: Remote, plan: Plan, *, hosts: Sequence[str], lenient: bool) -> None:
    """Shows the plan's findings and tests the firewall before an installation. Raises FailedPrecondition.

    `hosts` are those at which this computer should reach the machine.
    """
    findings = [*plan.findings, *ports.filtered(hosts, plan.ports, plan.machine)]
    _act(app, findings, f"{remote.name} is not ready for Cloudless, and was not changed", lenient=lenient)


def write_settings(remote: Remote, plan: Plan) -> None:
    """Writes those of the plan's coordinator and agent settings files that need it to the machine."""
    for file in (plan.coordinator, plan.agent):
        if script := file.write_script():
            remote.run(script, file.path, stdin=file.text)


def after(app: App, node: str, *, needs_ingress: bool, lenient: bool, with_warnings: bool = True) -> None:
    """Runs the smoke test on a new node, unless `lenient`. Raises FailedPrecondition if it fails."""
    if lenient:
        return
    app.note(f"trying a container on {node}")
    findings = smoke_test.run(app, node, needs_ingress=needs_ingress)
    findings = [
        finding for finding in findings if with_warnings or finding.level != WARNING or finding.check == "container"
    ]
    _act(app, findings, f"node/{node} is installed, but does not work yet", lenient=False)


def _act(app: App, findings: Iterable[Diagnosis], verdict: str, *, lenient: bool) -> None:
    """Prints the findings, and raises with `verdict` if any is a problem, unless `lenient`."""
    problems = []
    for finding in findings:
        if finding.level == OK:
            app.note(f"  ok: {finding.text}")
        elif finding.level == PROBLEM and not lenient:
            problems.append(finding)
        else:
            app.note(f"warning: {finding.text}" + (f"\nhint: {finding.remedy}" if finding.remedy else ""))
    if problems:
        remedies = "".join(
            f"{remedy}\n      " for remedy in dict.fromkeys(problem.remedy for problem in problems) if remedy
        )
        raise FailedPrecondition(
            "\n  ".join((f"{verdict}:", *(problem.text for problem in problems))),
            reason="MachineCheckFailed",
            remedy=f"{remedies}Then run this command again; --skip-checks goes on without that",
        )
