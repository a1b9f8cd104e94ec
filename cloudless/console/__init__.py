"""Implements the web console's server, which `cloudlessctl console` and the coordinators both run. It has no
privileges: each request becomes calls of the public API with the user's credential. Its routes:
docs/contributing/console.md.

server       checks and routes requests
host         the interfaces that the two programs implement
local        the host of `cloudlessctl console`: one context, and one-time keys
guards       Host and Origin checks, and the security headers
sessions     the cookie and the CSRF token
logins       login and logout
exchange     one request of a session; JSON bodies and answers
static       the built pages, from `pages/`
api_table    the API's routes and access rules, from the generated `api_table.json`
api_calls    `/v1`
account      the session's user, permissions and namespaces
joining      the join command and its QR code
access       the WireGuard configuration of a private device, and its QR code
recovery     makes a recovery key
manifests    plans and applies the files that `pasted` has parsed; `app_source` and `project_files` hold them
apps         the source of an app's revisions, their `diffs`, and following a repository
objects      lists, uploads and downloads objects, through `s3`
sockets      what the WebSockets `streams` and `terminal` share
"""
