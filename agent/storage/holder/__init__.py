"""Implements the holder. `directory` and `trash` keep chunks on this node's disk. `store` offers them to the event
loop, and `server` to other nodes. `client` reaches other nodes' chunks, and `protocol` describes the requests."""
