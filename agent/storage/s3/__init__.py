"""Implements the S3 API. It keeps no state: coordinators hold the metadata, and holders the chunks.

Start with `gateway`, which parses and authenticates each request, and routes it to one of `operations`.
"""
