"""Holds one module or package per command. `cloudless.ctl.cli.tree` maps command names to modules."""
