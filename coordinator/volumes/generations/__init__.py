"""Records nodes and volumes that return with older contents, and lets a user accept them."""
