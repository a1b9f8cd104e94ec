"""Builders, generators and drivers for tests of workflows."""
