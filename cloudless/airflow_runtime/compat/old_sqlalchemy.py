"""Lets code for Airflow 2 use SQLAlchemy 2 as it used SQLAlchemy 1.4, which Airflow 3 cannot run with.

That version took plain text as a statement, and committed each change outside an explicit transaction. Version 2 rolls
such a change back without an error.
"""

from __future__ import annotations

import functools
import re
from typing import Any

_CHANGING = re.compile(r"\s*(UPDATE|INSERT|CREATE|DELETE|DROP|ALTER|GRANT|REVOKE|TRUNCATE|REPLACE|REFRESH|MERGE)", re.I)


def adapt(sqlalchemy: Any) -> None:
    """Patches SQLAlchemy with 1.4's autocommit, plain SQL, `Engine.execute` and rows indexed by name."""
    connection, create = sqlalchemy.Connection, sqlalchemy.create_engine
    execute, begin, autobegin = connection.execute, connection.begin, connection._autobegin

    @functools.wraps(create)
    def create_engine(*args: object, **kwargs: object) -> object:
        """Creates an engine, and records whether it asked for version 2 semantics with `future`."""
        engine = create(*args, **kwargs)
        engine.dialect.is_future = kwargs.get("future", False)  # it asks for the meanings of version 2
        return engine

    def is_implicit(own: Any) -> bool:
        """Returns whether the connection is in a transaction that began implicitly, under the rules of version 1.4."""
        is_open = own.in_transaction() and own.get_transaction() is getattr(own, "_implicit", None)
        return is_open and not getattr(own.dialect, "is_future", False)

    def begin_implicitly(own: Any) -> None:
        """Begins a transaction automatically, and remembers it as implicit."""
        autobegin(own)
        own._implicit = own.get_transaction()

    def begin_explicitly(own: Any) -> object:
        """Commits any implicit transaction, and then begins a new one."""
        if is_implicit(own):
            own.commit()
        return begin(own)

    def execute_and_commit(own: Any, statement: Any, *values: object, **named: object) -> object:
        """Executes a statement or plain SQL, and commits a change if the transaction is implicit."""
        options = {key: named.pop(key) for key in ("execution_options",) if key in named}
        given: Any = values[0] if len(values) == 1 else values or named.get("parameters", named or None)
        if isinstance(statement, str):
            is_rows = given and isinstance(given, list | tuple) and isinstance(given[0], list | tuple | dict)
            given = [row if isinstance(row, dict) else tuple(row) for row in given] if is_rows else _row(given)
            result = own.exec_driver_sql(statement, given, **options)
        else:
            result = execute(own, statement, given, **options)
        ran = getattr(result, "context", None)  # a sequence gives only its value
        if ran and is_implicit(own) and (_CHANGING.match(ran.statement) or ran.execution_options.get("autocommit")):
            result = result.freeze()() if result.returns_rows else result
            own.commit()
        return result

    def execute_on_engine(engine: Any, *args: Any, **kwargs: Any) -> object:
        with engine.connect() as own:
            result = own.execute(*args, **kwargs)
            return result.freeze()() if getattr(result, "returns_rows", False) else result

    sqlalchemy.create_engine = sqlalchemy.engine.create_engine = create_engine
    connection.execute, connection.begin, connection._autobegin = execute_and_commit, begin_explicitly, begin_implicitly
    sqlalchemy.Engine.execute = execute_on_engine
    sqlalchemy.Row.__getitem__ = lambda row, key: row._mapping[key] if isinstance(key, str) else row._data[key]
    sqlalchemy.Row.keys = lambda row: row._mapping.keys()


def _row(given: object) -> object:
    """Returns SQL parameters as a tuple, unless they are None or a dict."""
    if given is None or isinstance(given, dict):
        return given
    return tuple(given) if isinstance(given, list | tuple) else (given,)
