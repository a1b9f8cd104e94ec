"""Login through an OpenID Connect provider, which yields an API token.

The coordinator is the provider's client: `provider` makes its requests, `id_tokens` validates the answer, and
`identity` maps the claims to a name and roles. A login in progress is stored nowhere; `tickets` seals it for the caller
to keep. `limits` bounds the work that unauthenticated callers cause, and `api` serves the RPCs.
`password_api` logs the fabric's own users in, with `passwords`, and `site_codes` passes such a login on to a site,
whose `audiences` say whom it admits. `ci_jobs` identifies CI jobs, which bring an ID token of their own system.
"""
