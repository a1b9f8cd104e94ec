"""Implements the updater, a service that installs the release that a daemon has staged, or returns to the previous one.

systemd starts it when a request appears, and at boot. It runs from the last confirmed release, as root or as the user
who has installed it. If that user has no systemd, the scripts that run the daemons start it.

`state` decides, and `driver` records each decision before it executes it. `inbox` reads the daemons' untrusted staging
directories, `unpack` verifies and extracts a bundle, `releases` switches links and units, and `systemd` controls the
daemons.
"""
