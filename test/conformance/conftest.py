"""Loads the runtime providers from the `provider_<name>.py` files in this directory, in the order listed below."""

import asyncio
import importlib.util
import sys
import zlib
from pathlib import Path

import pytest
import pytest_asyncio

from cloudless.testing.containers.runtime_provider import CAPABILITIES
from cloudless.testing.missing import missing
from cloudless.testing.soak import repetitions

NAMES = ("fake", "process", "containerd")


def _load():
    providers = []
    for name in NAMES:
        path = Path(__file__).with_name(f"provider_{name}.py")
        if not path.exists():
            continue
        spec = importlib.util.spec_from_file_location(f"cloudless_conformance_{name}", path)
        module = importlib.util.module_from_spec(spec)
        sys.modules[spec.name] = module
        spec.loader.exec_module(module)
        for provider in getattr(module, "PROVIDERS", None) or (module.PROVIDER,):
            assert provider.name.startswith(name)
            assert provider.capabilities <= CAPABILITIES
            providers.append(provider)
    return providers


PROVIDERS = _load()


def pytest_configure(config):
    config.addinivalue_line("markers", "needs(*capabilities): generated only for providers that have them")


def _marks(provider):
    if not provider.name.startswith("containerd"):
        return []
    return [pytest.mark.containerd, pytest.mark.xdist_group(provider.name)]


def _take_turns(providers, test):
    """The selected series of containerd runs each test, and each other series a fifth of them; in a soak, all."""
    further = [p for p in providers if p.name.startswith("containerd-")]
    taken = [p for at, p in enumerate(further) if (zlib.crc32(test.encode()) + at) % 5 < repetitions(5)]
    return [p for p in providers if p not in further or p in taken]


def pytest_generate_tests(metafunc):
    if "provider" in metafunc.fixturenames:
        marker = metafunc.definition.get_closest_marker("needs")
        needed = set(marker.args if marker else ())
        assert needed <= CAPABILITIES
        chosen = [p for p in PROVIDERS if needed <= p.capabilities]
        chosen = _take_turns(chosen, metafunc.definition.name)
        metafunc.parametrize(
            "provider",
            [pytest.param(p, id=p.name, marks=_marks(p)) for p in chosen],
            indirect=True,
        )


@pytest.fixture(scope="session")
def begun(tmp_path_factory):
    """Starts each provider at most once per test session, and stops the started ones afterwards."""
    started = {}

    def begin(provider):
        if provider.name not in started:
            started[provider.name] = provider
            asyncio.run(provider.begin(tmp_path_factory.mktemp(provider.name)))

    yield begin
    for provider in started.values():
        asyncio.run(provider.end())


@pytest.fixture
def provider(request, begun):
    if reason := request.param.missing():
        missing(f"{request.param.name}: {reason}", of_containerd=True)
    begun(request.param)
    return request.param


@pytest_asyncio.fixture
async def device(provider, tmp_path):
    device = await provider.device(tmp_path)
    try:
        yield device
    finally:
        await device.close()


@pytest_asyncio.fixture
async def runtime(device):
    runtime = await device.open()
    try:
        yield runtime
    finally:
        await runtime.close()
