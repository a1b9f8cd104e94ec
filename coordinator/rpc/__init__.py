"""Serves the coordinator's API. It authenticates, authorizes, validates and converts requests; `core` decides.

Each RPC is declared once with a `method.Method`, and `registry` collects the declarations. A call passes through a
pipeline of `interceptors`, outermost first:

    observation     request id, log context, span and metrics; converts exceptions to a status (`failures`)
    audit           records denials and audited calls
    deadlines       the deadline of unary calls
    member_hints    the current coordinator addresses, in trailers
    failure_limit   rate-limits failed authentications
    consistency     the read barrier
    authentication  the bearer token, or the SPIFFE id in the client certificate
    authorization   the method's access rule (`access`)

The handlers are in `services/` and in the subsystems' `api` modules; they share `backend`, `listing` and `watching`.
`kind` implements put, get, list, watch and delete for the resource kinds.
`server` runs the two listeners. `http2/` and `grpcio_server` are the gRPC transports, and `gateway/` serves the same
calls over HTTP.

May import: `sessions`, `backup`, the layers below them, `access.audit` and the subsystems' `core` packages.
"""
