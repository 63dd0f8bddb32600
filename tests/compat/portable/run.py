"""`python -m tests.compat.portable.run MODULE ARGUMENT...` imitates macOS, then runs the module.

The processes of a cluster ignore `sitecustomize`, so `macos.imitate` lets them start with this.
"""

import runpy
import sys

from tests.compat.portable import macos

if __name__ == "__main__":
    macos.imitate()
    del sys.argv[0]
    runpy.run_module(sys.argv[0], run_name="__main__", alter_sys=True)
