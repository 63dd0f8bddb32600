# Starts clusters and runs the tests on Linux and on macOS, with the oldest and the newest Python.
# Tests that need network namespaces, Docker or other features of Linux are skipped on macOS, and the
# log says why. Style, types and the site of the manual are checked once, on Linux.
# The tests get the soft limit of open files that most users have.
name: test

on: [push, pull_request]

permissions:
  contents: read

jobs:
  check:
    runs-on: ubuntu-latest
    timeout-minutes: 20
    steps:
      - uses: actions/checkout@v7
      - uses: actions/setup-python@v7
        with:
          python-version: "3.14"
      - run: make check PYTHON=python
      - run: make docs PYTHON=python

  test:
    strategy:
      fail-fast: false
      matrix:
        os: [ubuntu-latest, macos-latest, macos-15-intel]
        python: ["3.14", "3.15"]
    runs-on: ${{ matrix.os }}
    timeout-minutes: 60
    env:
      # The usual one of macOS makes the paths of sockets too long for tests.
      TMPDIR: /tmp
      PYTEST_ADDOPTS: -rs
    steps:
      - uses: actions/checkout@v7
      - uses: actions/setup-python@v7
        with:
          python-version: ${{ matrix.python }}
      - run: ulimit -Sn 1024 && make test PYTHON=python
      - if: runner.os == 'macOS'
        run: brew install postgresql@17 && echo "$(brew --prefix postgresql@17)/bin" >> "$GITHUB_PATH"
      # The parts of `make test-quick` that work on macOS too, and then the extended suite.
      - run: ulimit -Sn 1024 && make part-core part-tools part-front-ends part-live test-extended PYTHON=python
