"""`python -m kcluster.sim.mutants` measures how soon a simulation notices each mutant."""

import sys

from kcluster.sim.mutants.catalog import main

if __name__ == "__main__":
    sys.exit(main())
