"""`cloudlessctl dashboard`: the fabric on one screen, as it changes.

    feeds     threads that follow the coordinators' watches    -> write
    board     the newest state of everything, and no history   <- both, under one lock
    screens   look at the board four times a second, and paint what reads differently

However much changes, the screen is made anew at most once a tick: a burst of a thousand changes costs what one does.
`views` says which columns a kind has, `columns` which of them fit; both are plain functions. Only the command that
starts it imports this package, so that no other one waits for textual.
"""
