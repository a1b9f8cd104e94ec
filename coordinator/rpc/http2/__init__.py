"""gRPC over HTTP/2 for clients that TLS has verified, on the event loop itself.

http2.c        HTTP/2 by nghttp2, and gRPC's framing of messages
session        the same as Python sees it: bytes in, records out; answers in, bytes out
partial        which streams are in the middle of a message
metadata       header fields and trailers
call           one call, as its handler knows it
connection     between a socket and its calls
listener       who comes, and whether TLS knows them
server         all connections
"""
