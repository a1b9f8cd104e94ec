"""Lists the parts in C, as arguments of setuptools' `Extension`. setup.py and the release builder compile them.

The mesh's fast path and the thread that syncs the log are plain libraries, found at run time:
docs/adr/0028-fast-path.md and docs/adr/0036-write-path.md. The coordinator's HTTP/2 and the converter of messages
are extensions, and need Python's headers, too: docs/adr/0038-http2-server.md and docs/adr/0039-wire-codec.md.
"""

from typing import Any, Final

# C23, under the name that the GCC 12 of Debian 12 and Raspberry Pi OS 12 knows too.
_FLAGS: Final = ["-std=gnu2x", "-Wall", "-Wextra", "-fvisibility=hidden"]
EXTENSIONS: Final[list[dict[str, Any]]] = [
    {
        "name": "cloudless.agent.overlay._fastpath",
        "sources": ["cloudless/agent/overlay/fastpath.c", "cloudless/agent/overlay/segments.c"],
        "depends": ["cloudless/agent/overlay/segments.h"],
        "libraries": ["dl"],
        "extra_compile_args": [*_FLAGS, "-O3"],
    },
    {
        "name": "cloudless.coordinator.wal._syncer",
        "sources": ["cloudless/coordinator/wal/syncer.c"],
        "extra_compile_args": [*_FLAGS, "-O2"],
    },
    {
        "name": "cloudless.coordinator.rpc.http2._http2",
        "sources": ["cloudless/coordinator/rpc/http2/http2.c"],
        "libraries": ["dl"],
        "extra_compile_args": [*_FLAGS, "-O2"],
    },
    {
        "name": "cloudless.api.v1._codec",
        "sources": [f"cloudless/api/v1/codec{suffix}.c" for suffix in ("", "_append", "_read", "_write")],
        "depends": ["cloudless/api/v1/codec.h"],
        "extra_compile_args": [*_FLAGS, "-O2"],
    },
]
