"""Adds a second factor to logins by password: the codes of an authenticator app, or a recovery code."""
