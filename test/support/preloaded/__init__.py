"""What `fork_server` imports and computes once, and every start of a program would otherwise repeat."""
