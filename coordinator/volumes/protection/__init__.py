"""The fabric's default protection: its command and its RPC."""
