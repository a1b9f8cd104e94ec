"""Implements `upgrade`, which upgrades the coordinators and nodes through the fabric."""
