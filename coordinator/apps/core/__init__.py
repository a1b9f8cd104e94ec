"""Makes the decisions about apps. Pure."""
