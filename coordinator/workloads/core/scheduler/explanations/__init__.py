"""Explains why nodes cannot take a replica, and which change would make it fit."""
