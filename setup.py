"""What pyproject.toml cannot say yet: parts in C are built where there is a compiler, and left out where there is none.

The mesh's fast path and the thread that syncs the log are plain libraries, found at run time:
docs/adr/0028-fast-path.md and docs/adr/0036-write-path.md. The coordinator's HTTP/2 and the converter of messages
are extensions, and need Python's headers, too: docs/adr/0038-http2-server.md and docs/adr/0039-wire-codec.md."""

from setuptools import Extension, setup

EXTENSIONS = [  # cloudless/release/builder/bundle.py cross-compiles them
    Extension(
        "cloudless.agent.overlay._fastpath",
        ["cloudless/agent/overlay/fastpath.c", "cloudless/agent/overlay/segments.c"],
        depends=["cloudless/agent/overlay/segments.h"],
        libraries=["dl"],
        extra_compile_args=["-std=gnu11", "-O3", "-Wall", "-Wextra", "-fvisibility=hidden"],
        optional=True,
    ),
    Extension(
        "cloudless.coordinator.wal._syncer",
        ["cloudless/coordinator/wal/syncer.c"],
        extra_compile_args=["-std=gnu11", "-O2", "-Wall", "-Wextra", "-fvisibility=hidden"],
        optional=True,
    ),
    Extension(
        "cloudless.coordinator.rpc.http2._http2",
        ["cloudless/coordinator/rpc/http2/http2.c"],
        libraries=["dl"],
        extra_compile_args=["-std=gnu11", "-O2", "-Wall", "-Wextra", "-fvisibility=hidden"],
        optional=True,
    ),
    Extension(
        "cloudless.api.v1._codec",
        [
            "cloudless/api/v1/codec.c",
            "cloudless/api/v1/codec_append.c",
            "cloudless/api/v1/codec_read.c",
            "cloudless/api/v1/codec_write.c",
        ],
        depends=["cloudless/api/v1/codec.h"],
        extra_compile_args=["-std=gnu11", "-O2", "-Wall", "-Wextra", "-fvisibility=hidden"],
        optional=True,
    ),
]

if __name__ == "__main__":
    setup(ext_modules=EXTENSIONS)
