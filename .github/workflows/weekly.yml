# Runs each week most of the compat suite, which fetches other programs: releases of client
# libraries, Kafka's own tools and brokers, the oldest and the newest dependencies, the README on
# other machines, and the examples and the manual of the previous release.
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
        target: [clients, java, kafkas, node, environments]
    runs-on: ubuntu-latest
    timeout-minutes: 240
    steps:
      - uses: actions/checkout@v7
      - uses: actions/setup-python@v7
        with:
          # Old releases of the clients need 3.11. The last of these versions is `python`.
          python-version: |
            3.11
            3.14
      - uses: actions/setup-go@v7
        with:
          go-version-file: examples/go/go.mod
          cache: false
      - uses: actions/setup-java@v5
        with:
          distribution: temurin
          java-version: "25"
      - uses: actions/setup-node@v5
        with:
          node-version: "26"
      - run: sudo apt-get update && sudo apt-get install -y maven postgresql tmux
      - run: ulimit -Sn 1024 && make test-${{ matrix.target }} PYTHON=python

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
            3.14
      - run: pipx install uv
      - run: ulimit -Sn 1024 && make test-machines PYTHON=python

  previous:
    runs-on: ubuntu-latest
    timeout-minutes: 120
    steps:
      # The files of the previous release come from the history.
      - uses: actions/checkout@v7
        with:
          fetch-depth: 0
      - uses: actions/setup-python@v7
        with:
          python-version: "3.14"
      - uses: actions/setup-go@v7
        with:
          go-version-file: examples/go/go.mod
          cache: false
      - uses: actions/setup-java@v5
        with:
          distribution: temurin
          java-version: "25"
      - uses: actions/setup-node@v5
        with:
          node-version: "26"
      - run: sudo apt-get update && sudo apt-get install -y maven
      - run: ulimit -Sn 1024 && make test-previous PYTHON=python
