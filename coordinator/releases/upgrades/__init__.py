"""Runs the upgrade: its commands and RPCs, the leader's loop, and each coordinator's own turn."""
