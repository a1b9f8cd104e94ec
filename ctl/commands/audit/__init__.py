"""`audit`: lists, exports and verifies the audit log."""
