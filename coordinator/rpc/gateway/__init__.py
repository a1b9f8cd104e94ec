"""Implements the HTTP and JSON gateway, which serves the gRPC API's calls through the same pipeline.

routes         matches requests to RPCs
bodies         reads request bodies within size limits
manifests      accepts YAML manifests in requests that take workloads or a workflow
context        the gRPC call context for an HTTP request
inner_calls    calls the pipeline for a route that needs the response
foreign        serves the routes of other products' APIs by calling ours
console        gives the web console the same pipeline
listener       the mTLS listener

`cloudless.transcoding` converts between JSON and messages.
"""
