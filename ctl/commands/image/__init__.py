"""`image`: imports, pulls, lists and prunes images on nodes."""
