"""A coordinator warns when it starts on a device with little memory."""

import subprocess
import sys

import pytest


@pytest.mark.slow
@pytest.mark.parametrize(("memory_mib", "warns"), [(457, True), (920, False)])
def test_only_a_device_with_512_mib_gets_a_warning(memory_mib, warns, tmp_path):
    program = f"""
import asyncio, os
from cloudless.coordinator import main
os.sysconf = {{"SC_PHYS_PAGES": {memory_mib} * 256, "SC_PAGE_SIZE": 4096}}.get
main._serve = lambda *_: asyncio.sleep(0)
main.main()
"""
    argv = [sys.executable, "-c", program, "--data-dir", str(tmp_path)]
    log = subprocess.run(argv, capture_output=True, text=True, check=True).stderr
    assert (f"this device has {memory_mib}Mi of memory" in log) == warns
