"""Provides the replicas' DNS resolver, which forwards to the node's name servers."""
