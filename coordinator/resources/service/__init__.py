"""The Service kind: storage, virtual IP allocation and its API. `core.network.endpoints` computes endpoints."""
