"""One golden log for each resource kind, named by its plural."""
