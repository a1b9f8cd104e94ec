"""A second factor for logins by password: the codes of an authenticator app, or a recovery code."""
