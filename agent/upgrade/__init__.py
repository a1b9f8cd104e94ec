"""Implements the agent's part in upgrades through the fabric. `transfer` receives a bundle, and `upgrades` requests its
installation, confirms a new release and reports the state. `cloudless.release.updater` does the rest, as a service."""
