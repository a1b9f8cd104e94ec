"""Makes the calls of the blocking and the asyncio client: routing, retries, transports and streams."""
