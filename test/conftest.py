"""What `--quick` leaves out, for who waits for `make test`: long tests, and most examples of each property. CI has all
of it, and `make test ALL=1`."""

from __future__ import annotations

import gc
from collections.abc import Generator
from pathlib import Path
from typing import Any

import hypothesis
import pytest

SLOW = {
    "chaos/*.py",
    "integration/test_agent_adoption.py",
    "integration/test_compose.py",
    "integration/test_containerd_isolation.py",
    "integration/test_containerd_recovery.py",
    "integration/test_containerd_storage.py",
    "integration/test_copy.py",
    "integration/test_docs.py",
    "integration/test_etcd_engine.py",
    "integration/test_etcd_fabric.py",
    "integration/test_etcd_faults.py",
    "integration/test_fabric_coordinators.py",
    "integration/test_foreign_manifests.py",
    "integration/test_image_fabric.py",
    "integration/test_image_pulls.py",
    "integration/test_inside_containers.py",
    "integration/test_install.py",
    "integration/test_isolation.py",
    "integration/test_logs_many.py",
    "integration/test_monitoring.py",
    "integration/test_offline_node.py",
    "integration/test_overlay.py",
    "integration/test_owner_consent.py",
    "integration/test_planning.py",
    "integration/test_service_fabric.py",
    "integration/test_service_proxy.py",
    "integration/test_traces.py",
    "integration/test_traversal.py",
    "integration/test_wasm_fabric.py",
    "sim/test_*mutants.py",
    "unit/test_codec_memory.py",
    "unit/test_fastpath_memory.py",
    "unit/test_http2_memory.py",
}
QUICK_SHARE = 4  # of so many examples, one is tried
QUICK_EXAMPLES_MIN = 10


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addoption("--quick", action="store_true", help="leave out slow tests and most examples of each property")


@pytest.hookimpl(wrapper=True)
def pytest_collection() -> Generator[None, object, object]:
    """Thousands of tests and their modules stay to the end: the garbage collector need not look through them."""
    gc.disable()
    try:
        return (yield)
    finally:
        gc.collect()
        gc.freeze()
        gc.enable()


@pytest.hookimpl(tryfirst=True)
def pytest_collection_modifyitems(config: pytest.Config, items: list[pytest.Item]) -> None:
    here = Path(__file__).parent
    slow = {path for pattern in SLOW for path in here.glob(pattern)}
    for item in items:
        if item.path in slow:
            item.add_marker(pytest.mark.slow)
    if config.getoption("quick"):
        config.hook.pytest_deselected(items=[item for item in items if item.get_closest_marker("slow")])
        items[:] = [item for item in items if not item.get_closest_marker("slow")]
        for test in {item.function for item in items if isinstance(item, pytest.Function)}:
            if hypothesis.is_hypothesis_test(test):
                _try_fewer_examples(test)


def _try_fewer_examples(test: Any) -> None:
    """A profile would not reach the tests that say their own number, and Hypothesis has no public way to these."""
    settings = test._hypothesis_internal_use_settings
    fewer = max(settings.max_examples // QUICK_SHARE, min(settings.max_examples, QUICK_EXAMPLES_MIN))
    test._hypothesis_internal_use_settings = hypothesis.settings(settings, max_examples=fewer)
