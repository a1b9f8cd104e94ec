"""The coordinator's HTTP/2 under the address and undefined-behaviour sanitizers."""

from pathlib import Path

import pytest

from cloudless.coordinator.rpc.http2.session import MODULE
from cloudless.testing import sanitized

pytestmark = pytest.mark.slow

SOURCES = [Path(__file__).parents[5] / "coordinator" / "rpc" / "http2" / "http2.c"]
TESTS = ["test/fuzz/test_fuzz_http2.py", "test/unit/coordinator/rpc/http2/test_session.py"]


@pytest.mark.timeout(600)
@pytest.mark.soak
def test_no_invalid_memory_access(tmp_path):
    sanitized.run(MODULE, SOURCES, TESTS, tmp_path, extension=True)
