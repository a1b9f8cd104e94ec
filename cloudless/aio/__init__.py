"""Building blocks for code that waits: the clock, streams, flow control, datagrams and signals."""
