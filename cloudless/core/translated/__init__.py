"""Holds the rules for workloads that were translated from Compose files and Kubernetes manifests."""
