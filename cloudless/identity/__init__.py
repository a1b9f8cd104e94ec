"""Provides identity: keys, certificates, join tokens and mutual TLS channels.

Every member of a fabric has a SPIFFE id in a short-lived certificate: `spiffe://<trust-domain>/node/<id>`,
`/user/<name>` or `/coordinator/<id>` (`spiffe`). The coordinators' CA signs them (`ca`); it has a root that may be kept
offline and an issuing intermediate. A device gets its first certificate (`enrollment`) with a join token (`tokens`), a
signed JWT that also pins the root, so the token is all that the device needs. It then keeps its key and renews its
certificate while running (`renewal`). A member's `Credentials` (`credentials`) open mutually authenticated channels
(`channel`). `totp` checks the second factor of a user who logs in by password.

`spiffe`, `credentials` and `channel` do not import `cryptography`, so that the CLI starts fast.

May import: `aio`, `api`, `core`, `errors` and `host`.
"""
