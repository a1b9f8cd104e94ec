"""`cp`: copies files to and from replicas."""
