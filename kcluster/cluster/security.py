"""The users, ACLs and certificates of a `Cluster`."""

from __future__ import annotations

from collections.abc import Iterable
from pathlib import Path
from typing import Final

from kcluster.client.admin import Admin
from kcluster.client_core.credentials import WITH_PASSWORD
from kcluster.core.metadata.image import ClusterImage
from kcluster.core.sasl.scram import derive_credential, salted_password
from kcluster.errors import ArgumentError, InvalidInput
from kcluster.processes.datadir import certificates
from kcluster.supervisor_client.cluster_file import ClusterFile
from kcluster.supervisor_client.passwords import (
    ADMIN,
    delete_password,
    make_password,
    read_password,
    write_password,
)
from kcluster.wire.acl import (
    EVERYTHING,
    OPERATIONS,
    USER_PREFIX,
    Acl,
    Operation,
    Pattern,
    Permission,
    Resource,
)
from kcluster.wire.security import Security

RESOURCES: Final = {
    "topic": Resource.TOPIC,
    "group": Resource.GROUP,
    "transactional_id": Resource.TRANSACTIONAL_ID,
    "cluster": Resource.CLUSTER,
}


def require_password_auth(name: str, security: Security) -> None:
    """Raises UsageError when clients of this cluster cannot authenticate with a password."""
    if not set(WITH_PASSWORD) & set(security.mechanisms):
        what = f"cluster {name} has no authentication with passwords"
        raise InvalidInput(what, "", 'Cluster(auth="scram")')


def set_password(admin: Admin, security_dir: Path, user: str, password: str | None) -> None:
    """Create the user, or change the password. Without `password`, a random one is made."""
    password = password or make_password()
    if "\n" in password or "\r" in password:
        raise ArgumentError("a password can have only one line")
    admin.upsert_user_scram_credentials(user, password)
    write_password(security_dir, user, password)


def create_acl(
    admin: Admin, user: str, operation: str, permission: Permission, names: dict[str, str | None]
) -> None:
    """Create an ACL for the resource in `names`, of which exactly one is not None.

    A name that ends with `*` is a prefix."""
    named = [(kind, name) for kind, name in names.items() if name is not None]
    if len(named) != 1:
        raise ArgumentError(f"one of {', '.join(names)} is needed")
    [(kind, name)] = named
    admin.create_acls([acl_for(user, operation, permission, RESOURCES[kind], name)])


def acl_for(
    user: str,
    operation: str,
    permission: Permission,
    resource: Resource,
    name: str,
    host: str = EVERYTHING,
) -> Acl:
    """Return the ACL for these values.

    A name that ends with `*` is a prefix. Raises ArgumentError for an operation that the resource
    does not have."""
    is_prefix = name != EVERYTHING and name.endswith("*")
    pattern, name = (Pattern.PREFIXED, name[:-1]) if is_prefix else (Pattern.LITERAL, name)
    principal = USER_PREFIX + user.removeprefix(USER_PREFIX)
    return Acl(
        resource=resource,
        pattern=pattern,
        name=name,
        principal=principal,
        host=host,
        operation=_parse_operation(operation, resource),
        permission=permission,
    )


def _parse_operation(text: str, resource: Resource) -> Operation:
    possible = (*OPERATIONS[resource], Operation.ALL)
    for operation in possible:
        if operation.name == text.strip().upper().replace("-", "_"):
            return operation
    why = f"valid values are {', '.join(operation.name.lower() for operation in possible)}"
    raise ArgumentError(f"{text!r} is not an operation on this resource", why)


def matches_password(image: ClusterImage, user: str, password: str) -> bool:
    """Whether the user can authenticate with this password."""
    credentials = image.credentials.get(user, {})
    for mechanism, credential in credentials.items():
        salt = credential.salt
        iterations = credential.iterations
        salted = salted_password(password, salt, iterations, mechanism)
        return derive_credential(salted, salt, iterations, mechanism) == credential
    return False


def switch_broker_certificate(security_dir: Path, cluster_file: ClusterFile, kind: str) -> None:
    """Give the brokers a certificate of this kind. Raises UsageError without TLS."""
    if not cluster_file.security.has_tls:
        raise InvalidInput(f"cluster {cluster_file.name} has no TLS", "", "Cluster(tls=True)")
    if kind not in certificates.KINDS:
        why = f"valid values are {', '.join(certificates.KINDS)}"
        raise ArgumentError(f"{kind!r} is not a certificate", why)
    from kcluster.processes.datadir.certificate_authority import replace_certificate  # noqa: PLC0415 - takes 140 ms

    replace_certificate(security_dir, cluster_file, kind)


def restore_broker_certificate(security_dir: Path, cluster_file: ClusterFile) -> None:
    """Give the brokers a good certificate again, if `switch_broker_certificate` has replaced it."""
    hosts = certificates.certificate_hosts(cluster_file)
    addresses = certificates.listen_addresses(cluster_file)
    certificates.ensure_certificate(security_dir, hosts, addresses)


def reset_users(
    image: ClusterImage, admin: Admin, security_dir: Path, declared: Iterable[str]
) -> None:
    """Remove all users except `admin` and the `declared` users.

    The remaining users get the passwords in their files again, so that their clients keep
    working."""
    kept = {ADMIN, *declared}
    for user in image.credentials.keys() - kept:
        admin.delete_user_scram_credentials(user)
        delete_password(security_dir, user)
    for user in kept:
        password = read_password(security_dir, user)
        if password is not None and not matches_password(image, user, password):
            set_password(admin, security_dir, user, password)
