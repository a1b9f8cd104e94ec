"""Holds the built-in gRPC services. Each module declares its RPCs in `SERVICER`. Handlers validate and convert a
request, then propose a command or read the state; `core` makes the decisions."""
