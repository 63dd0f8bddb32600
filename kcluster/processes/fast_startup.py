"""Makes a process start faster when it is imported first. All times are measured.

- The garbage collector is switched off, because imports create no garbage and it would take 20 of
  150 ms. The importing program calls `gc.enable()` when its imports are done.
- asyncio is imported without ssl, which would take 17 ms and 3 MB in every process. Only brokers
  with TLS need it, and not through asyncio. Code that imports ssl later still gets it.
- msgspec is imported without typing_extensions (3 ms). It then uses the same functions of `typing`.
"""

import gc
import sys

gc.disable()

if "asyncio" not in sys.modules and "ssl" not in sys.modules:
    sys.modules["ssl"] = None  # type: ignore[assignment]
    try:
        import asyncio  # noqa: F401
    finally:
        del sys.modules["ssl"]

if "msgspec" not in sys.modules and "typing_extensions" not in sys.modules:
    sys.modules["typing_extensions"] = None  # type: ignore[assignment]
    try:
        import msgspec  # noqa: F401
    finally:
        del sys.modules["typing_extensions"]
