"""Implements the API listener's gRPC server: HTTP/2 over TLS, on the event loop.

    http2.c        HTTP/2 through nghttp2, and gRPC message framing
    session        its Python interface: bytes in, records out; responses in, bytes out
    partial        tracks the streams that are in the middle of a message
    metadata       header fields and trailers
    call           one call, as its handler sees it
    connection     connects a socket to its calls
    listener       accepts connections and performs the TLS handshake
    server         owns all connections

May import: the helper modules of `rpc` (such as `call`, `failures`, `probation` and `request_timeout`) and the shared
`cloudless` modules; no service handlers.
"""
