"""Writes HAProxy's configuration from a route table, without I/O. Start at `config`."""
