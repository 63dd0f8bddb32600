"""Recognises the same request of a program again: with other parameters, on another connection, in
another run, and whether or not the driver has prepared its statement. It has no I/O and no clock.

reader       finds the protocol of a connection, and reads unknown protocols: begin here
shape        the shape of a request, and of several statements together
byte_stream  lets a parser read bytes that arrive in chunks
sql          the lexer of SQL, the shapes of statements, and the prepared statements of a connection
postgres, mysql, redis, http
             as much of each protocol as it takes to find a statement
postgres_statements
             says what a statement of PostgreSQL does
"""

from kcluster.tools.trials.request_shapes.postgres_statements import Role, Statement
from kcluster.tools.trials.request_shapes.reader import ShapeReader
from kcluster.tools.trials.request_shapes.shape import Protocol, RequestShape

__all__ = ["Protocol", "RequestShape", "Role", "ShapeReader", "Statement"]
