"""Implements `logs`, which reads, merges and resumes container logs."""
