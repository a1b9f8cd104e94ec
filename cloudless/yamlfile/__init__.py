"""The one reader of the YAML that users edit: manifests, settings, the owner's terms and contexts.

`loader` turns text into trees whose nodes know their position and keep scalars as typed, `problem` describes a mistake
in one, and `document` serves files that hold a single document. Every `cloudlessctl` command reads its contexts through
this package, so it imports nothing of the domain model.
"""
