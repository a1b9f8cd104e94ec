"""Reads all user-edited YAML: manifests, settings, the owner's terms and contexts.

`loader` parses text into trees whose nodes keep their position and their scalars as written, `problem` describes an
error in a file, and `document` reads single-document files.

May import: nothing else from `cloudless`, because every `cloudlessctl` command loads this package to read its contexts.
"""
