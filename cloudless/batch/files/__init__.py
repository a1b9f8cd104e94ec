"""Chooses the files of the user's machine that the items of a batch see, and packs them."""
