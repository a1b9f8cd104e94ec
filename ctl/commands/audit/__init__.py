"""Implements `audit`, which lists, exports and verifies the audit log."""
