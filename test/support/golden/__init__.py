"""Sources of the golden files, which fix the bytes and the effect of released log entries."""
