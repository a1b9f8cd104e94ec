"""Load generators: agents, gRPC writers and an etcd client.

May import: everything.
"""
