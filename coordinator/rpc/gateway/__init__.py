"""The HTTP and JSON gateway: serves the gRPC API's calls through the same pipeline.

routes         matches requests to RPCs
transcoding    converts path, query and body to a message, and messages to JSON
inline_json    shows `*_json` fields as JSON
bodies         reads request bodies within size limits
manifests      accepts YAML manifests in requests that take workloads or a workflow
context        the gRPC call context for an HTTP request
foreign        serves the routes of other products' APIs by calling ours
listener       the mTLS listener
"""
