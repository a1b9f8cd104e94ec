"""Holds the client side of S3: a client for any endpoint, and the XML parser that the gateway shares."""
