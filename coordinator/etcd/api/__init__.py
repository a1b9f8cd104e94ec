"""Contains the gRPC stubs for etcd, generated from proto/cloudless/coordinator/etcd/api.

May import: only protobuf and gRPC.
"""
