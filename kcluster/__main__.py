"""`python -m kcluster` runs the command line, even if `kcluster` is not on the PATH."""

import sys

if __name__ == "__main__":
    # `-m` puts the working directory first, where a user's `queue.py` would replace that module.
    if not sys.flags.safe_path:
        del sys.path[0]

    from kcluster.cli.main import main

    main()
