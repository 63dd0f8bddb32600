"""A command prints the reasons why its client waits."""

from __future__ import annotations

import logging

import pytest

from kcluster.cli.reports import wait_reasons
from kcluster.client.runners.driver import LOGGER


def test_each_reason_is_shown_once(capsys: pytest.CaptureFixture[str]) -> None:
    logger = logging.getLogger(LOGGER)
    handlers = list(logger.handlers)
    with wait_reasons.print_client_warnings(), wait_reasons.print_client_warnings():
        wait_reasons.print_reason("topic a does not exist", "; waiting for it")
        for reason in ("b has no leader", "b has no leader", "topic a does not exist", "c is down"):
            logger.warning("still waiting: %s", reason)
    assert capsys.readouterr().err.splitlines() == [
        "topic a does not exist; waiting for it",
        "still waiting: b has no leader",
        "still waiting: c is down",
    ]
    assert logger.handlers == handlers and logger.propagate
