"""Manages the resources that a replica's containers share: its network, host name and generated files."""
