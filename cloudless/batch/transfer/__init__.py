"""Moves files between the client of a batch and its nodes, directly or through the coordinators."""
