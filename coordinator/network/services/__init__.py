"""The Service kind: storage, virtual IP allocation and its API. `network.core.endpoints` computes endpoints."""
