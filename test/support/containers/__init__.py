"""Support for tests that run real containers."""
