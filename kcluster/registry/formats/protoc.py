"""Runs Google's compiler: `python -m kcluster.registry.formats.protoc ARGUMENT...`.

`python -m grpc_tools.protoc` makes the same call, but its imports take longer than most schemas.
"""

import os
import sys

from grpc_tools import _protoc_compiler

if __name__ == "__main__":
    os._exit(_protoc_compiler.run_main([argument.encode() for argument in sys.argv]))
