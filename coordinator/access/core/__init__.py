"""Makes the decisions on roles, policies and quotas, and declares the audit log's tables.

It is pure, and every layer of the coordinator may import it.
"""
