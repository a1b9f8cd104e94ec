"""A real llama-server with a small model, for the tests of AI steps."""
