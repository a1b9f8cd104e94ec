"""Adapts `cloudless.client`'s transport to the CLI: signals, concurrent calls, watches and tracing.

May import: `terminal`.
"""

from cloudless.host.deferred_imports import deferred

# Most commands use only the blocking API of gRPC, and its asyncio API takes a tenth of their time to import.
with deferred("asyncio", "grpc.aio"):
    import cloudless.identity.channel  # noqa: F401
