"""The fast path's tests under the address and undefined-behaviour sanitizers."""

from pathlib import Path

import pytest

from cloudless.testing import sanitized

pytestmark = pytest.mark.slow

SOURCES = sorted((Path(__file__).parents[4] / "agent" / "overlay").glob("*.c"))
TESTS = ["test/fuzz/test_fuzz_fastpath.py", "test/unit/agent/overlay/test_fastpath.py"]


@pytest.mark.timeout(600)
@pytest.mark.soak
def test_no_invalid_memory_access(tmp_path):
    sanitized.run("cloudless.agent.overlay.fastpath", SOURCES, TESTS, tmp_path)
