"""The entry point of the target `drop-in`, which replaces Kafka's image in a Compose file.

It differs from the default image in two ways. It runs one broker, because such a file publishes
the port of one. And it keeps the data in the volume that the file mounts for Kafka.
"""

from __future__ import annotations

import os
import sys
from collections.abc import Mapping, Sequence
from dataclasses import replace
from pathlib import Path

from kcluster.basics.limits import DEFAULT_BROKERS
from kcluster.cli.image import entrypoint, volumes
from kcluster.cli.image.kafka_listeners import Listener, port_conflict, port_ranges
from kcluster.cli.image.kafka_variables import Choices, Translation, translate
from kcluster.errors import InvalidInput
from kcluster.supervisor_client.mounts import list_mount_points

HOME_LINK = Path("/tmp/kcluster/home")
"""KCLUSTER_HOME in the Dockerfile. Commands of `docker compose exec` do not get the variables of
the entry point, so this link leads them to the volume."""

WITHOUT_VOLUME = Path("/tmp/kafka-logs")

BROKERS_VARIABLE = "KCLUSTER_UP_BROKERS"


def prepare(environment: Mapping[str, str], choices: Choices) -> Translation:
    """Translate the variables, and link the volume. Raises InvalidInput before any change."""
    mount_points = list_mount_points()
    refuse_server_properties(mount_points)
    translation = translate_for_one_broker(environment, choices)
    if environment.get("KCLUSTER_HOME") != str(HOME_LINK):
        return translation  # The user has chosen the directory.
    mounted = volumes.data_volumes(environment, mount_points)
    for volume in mounted:
        volumes.refuse_kafka_files(volume)
    chosen = volumes.choose_volume(mounted, WITHOUT_VOLUME)
    home = (chosen.directory if chosen else WITHOUT_VOLUME) / volumes.OWN_DIRECTORY
    volumes.refuse_unwritable(home)
    volumes.refuse_unwritable(HOME_LINK.parent)

    home.mkdir(parents=True, exist_ok=True)
    HOME_LINK.parent.mkdir(exist_ok=True)
    HOME_LINK.unlink(missing_ok=True)  # A restarted container keeps its /tmp.
    HOME_LINK.symlink_to(home)
    if chosen:
        for name in volumes.log_dir_variables(environment):
            translation.ignored.pop(name)
        where = f"in the volume at {chosen.mount_point}"
    elif mounted:
        where = (
            "outside any volume. For a new cluster that outlasts the container, mount a volume at"
            f" {volumes.DATA_PATHS[0]}"
        )
    else:
        where = "because no volume is mounted at KAFKA_LOG_DIRS or another data path of Kafka"
    translation.notes.insert(0, f"the data is in {home}, {where}")
    return translation


def refuse_server_properties(mount_points: Sequence[Path]) -> None:
    """Raises InvalidInput if Kafka's file of settings is mounted, because it may have listeners
    or security without which clients fail."""
    for mount_point in mount_points:
        for file in (mount_point, mount_point / "server.properties"):
            if file.name == "server.properties" and os.path.isfile(file):  # noqa: PTH113 - never raises
                raise InvalidInput(
                    f"the image does not read {file}",
                    "Turn its settings into KAFKA_* variables, and remove that mount.",
                )


def translate_for_one_broker(environment: Mapping[str, str], choices: Choices) -> Translation:
    """Translate for one broker, unless the user has chosen a number. Raises InvalidInput."""
    if choices.brokers or environment.get(BROKERS_VARIABLE):
        return translate(environment, choices)
    translation = translate(environment, replace(choices, brokers=1))
    translation.options.append("--brokers=1")
    translation.notes += _lines_for_three_brokers(translation.listeners)
    return translation


def _lines_for_three_brokers(listeners: Sequence[Listener]) -> list[str]:
    if conflict := port_conflict(listeners, DEFAULT_BROKERS):
        return [
            f"this container runs one broker. {conflict}, which leaves no room for three. With"
            " ports such as 9092 and 19092, this log gives the two lines for three brokers."
        ]
    local = [listener for listener in listeners if listener.is_advertised_as_loopback]
    # Only clients on the host can use a listener that advertises localhost.
    prefix = "127.0.0.1:" if local else ""
    return [
        "this container runs one broker. For three, add this line to `environment:`",
        f'      {BROKERS_VARIABLE}: "{DEFAULT_BROKERS}"',
        "and put this into `ports:`, in place of the lines that have one of these ports:",
        *(f"      - {prefix}{text}" for text in port_ranges(local or listeners, DEFAULT_BROKERS)),
    ]


if __name__ == "__main__":
    sys.exit(entrypoint.run(sys.argv[1:], prepare))
