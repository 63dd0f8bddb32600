"""A registry client that calls the routes without HTTP."""

from __future__ import annotations

import json
from collections.abc import Callable

import msgspec

from kcluster.registry.client import (
    NotInRegistry,
    RegistryClient,
    RegistryRefused,
    SchemaEntry,
    SchemaReference,
)
from kcluster.registry.errors import RegistryError
from tests.support.registry.in_memory import InMemory, answer_to


class Direct(RegistryClient):
    """A client that calls the routes of its own registry without a socket."""

    def __init__(self) -> None:
        super().__init__("http://registry.invalid")
        self.store = InMemory()
        self.writes_left = float("inf")
        self.refuses = "no request"
        self.asked: list[str] = []
        self.proxy: Callable[[str], str] = lambda line: line
        """Changes the method and the path of each request."""

    def request_as[T](self, kind: type[T], method: str, path: str, body: object = None) -> T:
        self.asked.append(f"{method} {path}")
        if method != "GET":
            self.writes_left -= 1
        if self.writes_left < 0:
            raise KeyboardInterrupt
        try:
            if self.refuses in f"{method} {path}":
                raise RegistryError(40301, "not permitted")
            response = answer_to(
                self.store, self.proxy(f"{method} {path}"), msgspec.json.encode(body)
            )
        except RegistryError as error:
            refusal = (NotInRegistry if error.http_status == 404 else RegistryRefused)(
                "refused", error.message
            )
            refusal.status = error.http_status
            refusal.code = error.code
            raise refusal from None
        return msgspec.json.decode(msgspec.json.encode(response), type=kind)

    def add(self, subject: str, schema: object, *references: SchemaReference) -> None:
        self.register(subject, SchemaEntry(json.dumps(schema), references=references or None))

    def state(self) -> object:
        subjects = self.store.subjects
        versions = self.store("GET /schemas?deleted=true", is_new=True)
        return versions, subjects.configs, subjects.modes
