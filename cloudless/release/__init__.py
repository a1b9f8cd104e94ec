"""Builds, signs and installs releases: directories of bundles, which need no compiler or package index on a device.

`metadata` reads and verifies a release, and `signing` signs one. docs/contributing/README.md describes the format.
"""
