"""API tokens: storage, verification and API. They have no manifest, so they are not a registered kind."""
