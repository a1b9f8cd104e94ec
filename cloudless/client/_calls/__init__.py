"""How the blocking and the asyncio client make a call: routing, retries, transports and streams."""
