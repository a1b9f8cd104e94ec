"""The API client: deadlines, retries, failover between coordinators, watches and tracing.

May import: `terminal`.
"""
