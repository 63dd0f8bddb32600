"""`python -m kcluster` runs the command line, even if `kcluster` is not on the PATH."""

from kcluster.cli.main import main

if __name__ == "__main__":
    main()
