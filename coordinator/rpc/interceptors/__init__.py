"""Holds the interceptors that every call passes through before its handler. `server` sets their order."""
