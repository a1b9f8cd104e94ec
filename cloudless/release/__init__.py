"""Releases: signed directories of bundles, which devices install without a compiler or a package index.

`metadata` reads and verifies a release, and `signing` signs one. docs/contributing/README.md describes the format.
"""
