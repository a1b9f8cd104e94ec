"""The libraries that each role of a node loads. A new one costs memory on every such node: import it where it is used,
or measure it with `make bench ONLY=roles` and list it here."""

import subprocess
import sys

import pytest

pytestmark = pytest.mark.slow

PROGRAM = """
import sys
before = set(sys.modules)
sys.modules["httpx._main"] = None  # as in the running agent; the worker's image lacks its libraries
for name in sys.argv[1:]:
    __import__(f"cloudless.{name}")
print(*(name for name, module in list(sys.modules.items()) if name not in before and getattr(module, "__file__", "")))
"""
AGENT = "agent.main agent.runtime.containerd.runtime agent.runtime.process.runtime agent.network.services"
RPC = "cloudless google grpc grpc_health grpc_reflection grpc_tools typing_extensions"
DAEMON = f"{RPC} bcrypt cachetools cryptography greenlet msgspec opentelemetry prometheus_client structlog"
HTTP_SERVER = "aiohappyeyeballs aiohttp aiosignal attr frozenlist idna multidict propcache uvloop yarl"
CODECS = "backports brotli zstandard"  # the HTTP libraries load those that are installed
HOLDER = f"{DAEMON} {HTTP_SERVER} {CODECS} blake3 pyeclib pyeclib_c"
DATA_PATH = "cloudless.agent.storage.chunks cloudless.agent.storage.holder.directory cloudless.agent.storage.s3"

# The entry modules, the libraries that they may load, and other modules that they must not load.
ROLES = {
    "plain agent": (AGENT, DAEMON, "cloudless.agent.storage.standby xml zoneinfo"),
    "agent of an idle holder": (f"{AGENT} agent.storage.standby", DAEMON, DATA_PATH),
    "agent of an ingress node": (f"{AGENT} agent.ingress.node", f"{DAEMON} psutil", DATA_PATH),
    "holder": ("agent.storage.process", HOLDER, "cloudless.agent.storage.s3 cloudless.config xml"),
    "gateway": (
        "agent.storage.process agent.storage.s3.gateway",
        f"{HOLDER} anycrc xxhash",
        "cloudless.agent.storage.snapshots cloudless.config",
    ),
    "built-in worker": (
        "builtin_worker.__main__",
        f"{RPC} {CODECS} certifi httpx idna",
        "cloudless.workflow.expressions.feel cloudless.core.spec smtplib",
    ),
}


@pytest.mark.parametrize(("entries", "libraries", "unused"), ROLES.values(), ids=ROLES)
def test_a_role_loads_only_what_it_needs(entries, libraries, unused):
    modules = set(subprocess.check_output([sys.executable, "-c", PROGRAM, *entries.split()], text=True).split())
    loaded = {name.partition(".")[0] for name in modules if not name.startswith("_")} - sys.stdlib_module_names
    assert "grpc" in loaded
    assert loaded - set(libraries.split()) == set()
    assert modules & set(unused.split()) == set()
