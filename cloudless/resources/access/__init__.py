"""Defines private access: devices, gateways, and the WireGuard configuration that connects the two."""
