"""Python imports this module at its start when its directory is in PYTHONPATH."""

from tests.compat.portable import macos

macos.imitate()
macos.limit_open_files()
