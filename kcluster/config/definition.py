"""The description of one setting: its type, its default, its allowed values and its effect."""

from __future__ import annotations

from collections.abc import Callable

import msgspec

from kcluster.config.values import ConfigType, normalize_value, split_list
from kcluster.errors import ApiError, ErrorCode

SpellOption = Callable[[str, bool], str]
"""Takes an option of `kcluster up`, and whether to name the command too. Returns what the user has
to write."""


def spell_for_up(option: str, with_command: bool) -> str:
    return f"kcluster up {option}" if with_command else option


class Refusal(msgspec.Struct, frozen=True):
    """Why a setting is refused, and what to use instead."""

    template: str
    """The sentence, with `{}` for each of `options`."""
    options: tuple[str, ...] = ()
    """The options of `kcluster up` that take the place of the setting."""

    def text(self, spell: SpellOption = spell_for_up) -> str:
        """Return the sentence. Only its first option has the command."""
        spelled = (spell(option, option == self.options[0]) for option in self.options)
        return self.template.format(*spelled)


def set_by(option: str) -> Refusal:
    """Return the refusal of a setting whose value comes from this option of `kcluster up`."""
    return Refusal("`{}` sets it.", (option,))


class ConfigKey(msgspec.Struct, frozen=True):
    """The description of one setting of topics, brokers or groups."""

    name: str
    kind: ConfigType
    default: str | None
    """None if the setting has no default (null in Kafka)."""
    doc: str = ""
    """What the setting does. Clients get this text from DescribeConfigs."""
    low: int | None = None
    high: int | None = None
    choices: tuple[str, ...] = ()
    """The allowed values; for a LIST, the allowed items."""
    besides: int | None = None
    """A number that is allowed although it is not between `low` and `high`."""
    ignores_case: bool = False
    """Whether `choices` may be written in upper or lower case."""
    may_be_empty: bool = True
    """Whether a LIST may have no items."""
    is_dynamic: bool = False
    """Whether clients may change this setting of a broker while the cluster is running (Kafka's
    DynamicBrokerConfig). Others can be set only with `kcluster up -X`."""
    synonym: str = ""
    """For a setting of a topic or a group: the broker setting that is its default."""
    has_places: bool = False
    """Whether this is a LIST of replicas: PARTITION:BROKER for each, or * for all."""
    no_effect: str = ""
    """Why this setting is accepted but has no effect; empty if it has one."""
    refused: Refusal | None = None
    """Why this setting is refused; None if it is accepted. Its default value is accepted."""
    is_listed: bool = True
    """Whether DescribeConfigs returns the setting if it was never set. A setting that only kcluster
    has needs False, because the response is the same as Kafka's response."""

    def parse(self, text: str) -> str:
        """Validate a value, and return it as Kafka shows it. Raises ApiError INVALID_CONFIG, with
        Kafka's message, if the value is not allowed."""
        try:
            value = normalize_value(self.kind, text)
        except ValueError as error:
            raise self.invalid_value_error(text, str(error)) from None
        if self.kind is ConfigType.LIST:
            return self._parse_list(value)
        if self.kind in (ConfigType.INT, ConfigType.SHORT, ConfigType.LONG, ConfigType.DOUBLE):
            self._check_number(value)
        elif self.choices:
            return self._parse_choice(value)
        return value

    def invalid_value_error(self, value: str, reason: str) -> ApiError:
        return ApiError(
            ErrorCode.INVALID_CONFIG,
            f"Invalid value {value} for configuration {self.name}: {reason}",
        )

    def _check_number(self, value: str) -> None:
        number = float(value) if self.kind is ConfigType.DOUBLE else int(value)
        if self.besides is not None:
            assert self.low is not None and self.high is not None
            if number != self.besides and not self.low <= number <= self.high:
                between = f"between {self.low} and {self.high} or equal to {self.besides}"
                raise self.invalid_value_error(value, f"Value must be {between}")
        elif self.low is not None and number < self.low:
            raise self.invalid_value_error(value, f"Value must be at least {self.low}")
        elif self.high is not None and number > self.high:
            raise self.invalid_value_error(value, f"Value must be no more than {self.high}")

    def _parse_choice(self, value: str) -> str:
        if self.ignores_case:
            by_name = {choice.lower(): choice for choice in self.choices}
            if value.lower() in by_name:
                return by_name[value.lower()]
        elif value in self.choices:
            return value
        kind = " (case insensitive)" if self.ignores_case else ""
        choices = ", ".join(self.choices)
        raise self.invalid_value_error(value, f"String must be one of{kind}: {choices}")

    def _parse_list(self, value: str) -> str:
        if self.has_places:
            self._check_replica_list(value)
            return value
        # As in `ConfigDef.parseValue`, repeated items are dropped.
        unique = list(dict.fromkeys(split_list(value)))
        if "" in unique:
            raise ApiError(
                ErrorCode.INVALID_CONFIG, f"Configuration '{self.name}' values must not be empty."
            )
        if not unique and not self.may_be_empty:
            valid_values = f"[{', '.join(self.choices)}]" if self.choices else "any non-empty value"
            why = (
                f"Configuration '{self.name}' must not be empty. Valid values include: "
                f"{valid_values}"
            )
            raise ApiError(ErrorCode.INVALID_CONFIG, why)
        if self.choices:
            for item in unique:
                self._parse_choice(item)
        return ",".join(unique)

    def _check_replica_list(self, value: str) -> None:
        """Check a list of replicas, like Kafka's ThrottledReplicaListValidator."""
        entries = split_list(value)
        for entry in entries:
            partition, _, broker = entry.partition(":")
            is_place = partition.isdecimal() and broker.isdecimal() and entry.isascii()
            if entry and not is_place and entries != ["*"]:
                raise self.invalid_value_error(
                    f"[{', '.join(entries)}]",
                    f"{self.name} must be the literal '*' or a list of replicas in the following "
                    "format: [partitionId]:[brokerId],[partitionId]:[brokerId],...",
                )


def index_by_name(*definitions: ConfigKey) -> dict[str, ConfigKey]:
    return {definition.name: definition for definition in definitions}
