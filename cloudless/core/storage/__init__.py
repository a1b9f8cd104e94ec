"""Holds the definitions that coordinators and nodes share for buckets, chunks and volume tasks."""
