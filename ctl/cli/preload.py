"""Imports Typer at the least cost, which every command pays. `main` imports this first; no call is needed."""

import gc

from cloudless.host.deferred_imports import deferred

_was_enabled = gc.isenabled()
gc.disable()  # an import leaves no garbage to find
try:
    # Typer needs these only for archives, tracebacks, help and launching programs.
    with deferred("bz2", "lzma", "subprocess", "textwrap", "tokenize"):
        import typer  # noqa: F401
    # This pair moves everything to the oldest generation, so that the next collection does not visit it either.
    gc.freeze()
    gc.unfreeze()
finally:
    if _was_enabled:
        gc.enable()
