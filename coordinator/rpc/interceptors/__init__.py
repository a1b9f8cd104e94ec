"""The steps of `pipeline` that every call passes before its handler. `server` sets their order."""
