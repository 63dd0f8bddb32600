# Runs each week the suites that fetch other programs: releases of client libraries, Kafka's own
# tools and brokers, the oldest and the newest dependencies, and the README on other machines.
# The tests get the soft limit of open files that most users have.
name: weekly

on:
  schedule:
    - cron: "41 3 * * 0"
  workflow_dispatch:

permissions:
  contents: read

jobs:
  suite:
    strategy:
      fail-fast: false
      matrix:
        suite: [clients, java, kafkas, environments]
    runs-on: ubuntu-latest
    timeout-minutes: 240
    steps:
      - uses: actions/checkout@v7
      - uses: actions/setup-python@v7
        with:
          python-version: "3.11"
      - run: sudo apt-get update && sudo apt-get install -y default-jdk-headless maven postgresql tmux
      - run: ulimit -Sn 1024 && make test-${{ matrix.suite }} PYTHON=python

  machines:
    runs-on: ubuntu-latest
    timeout-minutes: 120
    steps:
      - uses: actions/checkout@v7
      # The last of these versions is `python`.
      - uses: actions/setup-python@v7
        with:
          python-version: |
            3.15
            3.11
      - run: pipx install uv
      - run: ulimit -Sn 1024 && make test-machines PYTHON=python
