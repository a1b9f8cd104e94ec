"""One module per verb or noun; `cloudless.ctl.cli.tree` says which holds what."""
