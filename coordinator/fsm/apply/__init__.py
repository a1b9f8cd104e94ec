"""Holds the apply functions of the built-in commands. Each module declares its commands in `COMMANDS`. Results and
event texts are replicated state: changing one needs a new log schema.

May import: `core` and the subsystems' `core` packages.
"""
