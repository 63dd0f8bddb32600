"""The fixture `app`, a program whose trials a test scripts."""

from tests.support.trials import app

__all__ = ["app"]
