"""Converts the labels of Traefik, Caddy and nginx-proxy in a Compose project into ingresses. Start at `routes`."""
