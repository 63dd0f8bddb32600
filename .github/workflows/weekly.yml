# Runs each week the suites that fetch other programs: releases of client libraries, Kafka's own
# tools and brokers, and the oldest and the newest dependencies.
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
      - run: make test-${{ matrix.suite }} PYTHON=python
