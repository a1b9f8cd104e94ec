"""Turns bodies into encrypted chunks on holders, and back."""
