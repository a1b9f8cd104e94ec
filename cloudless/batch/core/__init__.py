"""Defines what clients, coordinators and agents agree on about batches, without I/O."""
