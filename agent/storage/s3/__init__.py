"""The S3 API. It keeps no state: coordinators hold the metadata, and holders the chunks.

gateway      serves a request: parse, authenticate, route, run, answer
connections  limits on connections and concurrent transfers
routes       which operation a request names, and which parameters and headers are supported
operations   one function for each operation
call         one authenticated request, as the operations see it
exchange     the HTTP side of a request: 100 Continue, timeouts, responses
access       caches of access keys, buckets and CORS rules
request      the bucket, key, query and headers of a request
signature    signature version 4, and version 2 in presigned URLs
body         reads a body and verifies its length, signature and checksums
aws_chunked  the framing of streamed bodies
checksums    the checksum algorithms
documents    XML
errors       S3's error codes
"""
