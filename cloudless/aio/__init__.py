"""Provides building blocks for code that waits: backoff, the clock, streams, flow control, datagrams and signals."""
