# Runs each night what takes too long for a push: the long suite, the tests of each push in
# another order, and seeds of the simulator that no earlier run has tried.
# The tests get the soft limit of open files that most users have.
name: long

on:
  schedule:
    - cron: "17 2 * * *"
  workflow_dispatch:

permissions:
  contents: read

jobs:
  suite:
    strategy:
      fail-fast: false
      matrix:
        target: [long, catalogue, advice]
    runs-on: ubuntu-latest
    timeout-minutes: 180
    steps:
      - uses: actions/checkout@v7
      - uses: actions/setup-python@v7
        with:
          python-version: "3.14"
      # Tests that need one of these programs would be skipped without it.
      - run: sudo apt-get update && sudo apt-get install -y curl postgresql redis-server tmux
      - run: ulimit -Sn 1024 && make test-${{ matrix.target }} PYTHON=python

  shuffled:
    runs-on: ubuntu-latest
    timeout-minutes: 60
    steps:
      - uses: actions/checkout@v7
      - uses: actions/setup-python@v7
        with:
          python-version: "3.14"
      - run: ulimit -Sn 1024 && make test-quick test-extended SHUFFLE=$GITHUB_RUN_NUMBER PYTHON=python

  seeds:
    runs-on: ubuntu-latest
    timeout-minutes: 180
    env:
      SEEDS: 5000
    steps:
      - uses: actions/checkout@v7
      - uses: actions/setup-python@v7
        with:
          python-version: "3.14"
      # The number of the run rises by one each time, and stays when a failed run is repeated.
      - run: ulimit -Sn 1024 && make sim FIRST_SEED=$((GITHUB_RUN_NUMBER * SEEDS)) PYTHON=python
