"""Acts on the checks before and after an installation: shows their warnings, and stops at a problem."""

from __future__ import annotations

from collections.abc import Iterable, Sequence

from cloudless.ctl.app import App
from cloudless.ctl.commands.doctor import smoke_test
from cloudless.ctl.commands.machine import ports
from cloudless.ctl.commands.machine.preflight import Plan
from cloudless.ctl.commands.machine.ssh import Remote
from cloudless.errors import FailedPrecondition
from cloudless.findings import OK, PROBLEM, WARNING, Finding


def before(app: App, remote: Remote, plan: Plan, *, hosts: Sequence[str], lenient: bool) -> None:
    """`hosts`: those at which this computer should reach the machine. Raises FailedPrecondition."""
    findings = [*plan.findings, *ports.filtered(hosts, plan.ports, plan.machine)]
    _act(app, findings, f"{remote.name} is not ready for Cloudless, and was not changed", lenient=lenient)


def write_settings(remote: Remote, plan: Plan) -> None:
    for file in (plan.coordinator, plan.agent):
        if script := file.write_script():
            remote.run(script, file.path, stdin=file.text)


def after(app: App, node: str, *, needs_ingress: bool, lenient: bool, with_warnings: bool = True) -> None:
    """Raises FailedPrecondition."""
    if lenient:
        return
    app.note(f"trying a container on {node}")
    findings = smoke_test.run(app, node, needs_ingress=needs_ingress)
    findings = [each for each in findings if with_warnings or each.level != WARNING or each.check == "container"]
    _act(app, findings, f"node/{node} is installed, but does not work yet", lenient=False)


def _act(app: App, findings: Iterable[Finding], verdict: str, *, lenient: bool) -> None:
    problems = []
    for each in findings:
        if each.level == OK:
            app.note(f"  ok: {each.text}")
        elif each.level == PROBLEM and not lenient:
            problems.append(each)
        else:
            app.note(f"warning: {each.text}" + (f"\nhint: {each.remedy}" if each.remedy else ""))
    if problems:
        remedies = "".join(f"{each}\n      " for each in dict.fromkeys(each.remedy for each in problems) if each)
        raise FailedPrecondition(
            "\n  ".join((f"{verdict}:", *(each.text for each in problems))),
            reason="MachineCheckFailed",
            remedy=f"{remedies}Then run this command again; --skip-checks goes on without that",
        )
