"""Plans and applies the further copies of a volume: standbys, moves, restores and failovers."""
