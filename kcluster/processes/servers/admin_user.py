"""Gives a cluster with authentication its first user, `admin`, who may do everything.

The controller creates `admin` at each start when there is no such user. So a cluster that gets
authentication later has the user, too.
"""

from __future__ import annotations

import os
from pathlib import Path

from kcluster.core.metadata.credentials import ScramMechanism
from kcluster.core.metadata.image import ClusterImage
from kcluster.core.metadata.records import Record, ScramCredentialChanged
from kcluster.supervisor_client.passwords import ADMIN, make_password, read_password, write_password


def missing_admin_records(image: ClusterImage, security_dir: Path) -> list[Record]:
    """Return the metadata records that create the user `admin`, or none if the cluster has this
    user. The password is read from its file, or is generated and written there."""
    if ADMIN in image.credentials:
        return []
    from kcluster.core.sasl.scram import ITERATIONS, SALT_BYTES, derive_credential, salted_password  # noqa: PLC0415 - only at the first start

    password = read_password(security_dir, ADMIN)
    if not password:
        password = make_password()
        write_password(security_dir, ADMIN, password)
    records: list[Record] = []
    for mechanism in ScramMechanism:
        salt = os.urandom(SALT_BYTES)
        salted = salted_password(password, salt, ITERATIONS, mechanism)
        credential = derive_credential(salted, salt, ITERATIONS, mechanism)
        records.append(ScramCredentialChanged(ADMIN, mechanism, credential))
    return records
