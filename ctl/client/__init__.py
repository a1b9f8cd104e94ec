"""The CLI's use of `cloudless.client`'s transport: signals, concurrent calls, watches and tracing.

May import: `terminal`.
"""
