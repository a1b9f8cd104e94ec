"""The holder: `directory` and `trash` keep chunks on this node's disk, `store` offers them to the event loop, `server`
to other nodes, and `client` reaches those of other nodes. `protocol` describes the requests."""
