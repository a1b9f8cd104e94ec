"""Evaluates the Common Expression Language (cel.dev).

`cel-expr-python` parses expressions and computes the functions of strings, numbers and times. It cannot be stopped,
its `map` takes quadratic time (10 s for 9,000 items), it visits maps in any order, and its errors quote values. So
`interpreter` walks the tree, and hands the library one bounded call at a time.
"""
