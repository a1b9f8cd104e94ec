"""Detection of the kernel's confinement features gives an answer or an error, never a guess."""

import pytest

from cloudless.agent.device import features
from cloudless.agent.device.system import System
from cloudless.agent.runtime.process import findings
from cloudless.agent.runtime.process.runtime import ProcessRuntime
from cloudless.aio.clock import SystemClock
from cloudless.errors import Unavailable


@pytest.fixture(autouse=True)
def asked_anew():
    findings.run.cache_clear()
    yield
    findings.run.cache_clear()


@pytest.fixture(
    params=[
        "raise MemoryError('no memory')",
        "print('seccomp 1 ')",
        "print('seccomp 1 \\nland')",
        "import time; time.sleep(60)",
    ]
)
def broken(request, monkeypatch, tmp_path):
    script = tmp_path / "probe.py"
    script.write_text(request.param)
    monkeypatch.setattr(findings, "_SCRIPT", script)
    monkeypatch.setattr(findings, "_TIMEOUT_S", 1.0)


def test_every_probe_gives_a_result():
    assert set(findings.run()) == set(findings.NAMES)


@pytest.mark.slow
async def test_a_failed_probe_never_disables_the_sandbox(broken, monkeypatch, tmp_path):
    runtime = ProcessRuntime(tmp_path / "process", clock=SystemClock(), cgroup_prefix="cloudless-test-findings")
    with pytest.raises(Unavailable, match="cannot detect the kernel's confinement features") as refused:
        await runtime.start()
    assert refused.value.reason == "KernelNotProbed"
    assert {f.available for f in features._probed(System.here())} == {False}

    monkeypatch.undo()  # memory is available again
    await runtime.start()
    await runtime.purge()
    assert features._probed(System.here())[0].available is findings.run()["seccomp"].available
