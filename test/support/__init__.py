"""Support code for tests and benchmarks, imported as `cloudless.testing` and not part of the wheel.

Production code never imports it, and its names are not a stable API. `fabric` starts a test fabric, the `sim*` packages
are the simulators, `control` runs coordinators for blocking tests, and `fakes` replaces real components.

May import: everything.
"""
