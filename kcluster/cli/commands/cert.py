"""`kcluster cert ...`: the certificates of a cluster with TLS."""

from __future__ import annotations

from pathlib import Path
from typing import TYPE_CHECKING

import typer

from kcluster.basics.command_hints import runnable
from kcluster.cli.framework import output
from kcluster.cli.framework.options import DEFAULT_CLUSTER, ClusterName, Format, OutputFormat
from kcluster.cli.framework.parameters import argument
from kcluster.cli.framework.printer import display
from kcluster.cli.framework.traits import traits
from kcluster.errors import InvalidInput, UsageError

if TYPE_CHECKING:
    from kcluster.processes.datadir.certificates import CertificateKind
    from kcluster.supervisor_client.cluster_file import ClusterFile

app = typer.Typer(
    name="cert",
    help="""Change the certificates of a cluster with TLS.

Its brokers show a certificate that their clients accept. To see what a program does when it
must not accept it, let them show another one. That holds for new connections, until
`kcluster cert good` or the next start of the cluster.
""",
    no_args_is_help=True,
)


@app.command()
def expired(cluster: ClusterName = DEFAULT_CLUSTER) -> None:
    """Make brokers present a certificate that has expired.

    \b
    kcluster cert expired
    """
    _replace_broker_certificate("expired", cluster)


@app.command()
def wrong_host(cluster: ClusterName = DEFAULT_CLUSTER) -> None:
    """Make brokers present a certificate for another host.

    \b
    kcluster cert wrong-host
    """
    _replace_broker_certificate("wrong-host", cluster)


@app.command()
def other_ca(cluster: ClusterName = DEFAULT_CLUSTER) -> None:
    """Make brokers present a certificate of an unknown CA.

    \b
    kcluster cert other-ca
    """
    _replace_broker_certificate("other-ca", cluster)


@app.command()
def good(cluster: ClusterName = DEFAULT_CLUSTER) -> None:
    """Make brokers present a certificate that clients accept.

    \b
    kcluster cert good
    """
    _replace_broker_certificate("good", cluster)


def _replace_broker_certificate(kind: CertificateKind, cluster: str) -> None:
    from kcluster.processes.datadir import certificates
    from kcluster.supervisor_client.find import running_cluster

    cluster_file = running_cluster(cluster)
    directory = _certificate_dir(cluster, cluster_file)
    from kcluster.processes.datadir.certificate_authority import replace_certificate

    replace_certificate(directory, cluster_file, kind)
    output.success(f"new connections get {certificates.KINDS[kind]}")
    if kind != "good":
        output.note(f"to end that: {runnable('kcluster cert good')}")


@app.command()
@traits(only_reads=True)
def show(
    cluster: ClusterName = DEFAULT_CLUSTER, output_format: OutputFormat = Format.TABLE
) -> None:
    """Show which certificate brokers have.

    The file of the CA is what clients need to trust the cluster. The brokers' certificate is valid
    for 825 days, and `kcluster cert good` makes a new one. It names localhost, the names by which
    Docker and Podman reach their host, the hosts given to `kcluster up`, and this machine's host
    name if brokers listen on its address.

    \b
    kcluster cert show
    openssl x509 -text -in "$(kcluster cert show -o json | jq -r .ca)"
    """
    from kcluster.processes.datadir import certificates
    from kcluster.supervisor_client.find import recorded_cluster

    directory = _certificate_dir(cluster, recorded_cluster(cluster)[1])
    info = certificates.read_certificate_info(directory)
    ca = str(directory / "ca.pem")
    kind = "own"
    hosts = None
    expires_ms = None
    if info is not None:
        kind = info.kind
        hosts = info.hosts
        expires_ms = info.expires_s * 1000

    def print_text() -> None:
        certificate = certificates.KINDS[info.kind] if info else "one of your own"
        output.print_line(f"brokers   show {certificate}")
        if info is not None:
            output.print_line(f"hosts     {', '.join(info.hosts)}")
            output.print_line(f"expires   {output.format_time(expires_ms)}")
        output.print_line(f"CA        {ca}")

    display(output_format, print_text, ca=ca, kind=kind, hosts=hosts, expires_ms=expires_ms)


@app.command()
def client(
    name: str = argument("USER", "A name, or a whole subject (CN=alice,OU=Dev)."),
    cluster: ClusterName = DEFAULT_CLUSTER,
) -> None:
    """Make a client certificate, for mTLS.

    It tells brokers who the client is, if the cluster was started with
    `-X ssl.client.auth=required` or `requested`, and without --auth. The command prints the path of
    its file, which also has the key. `kcluster env --user USER` prints the settings for it.

    In ACLs, the client is its subject, such as User:CN=alice, unless `ssl.principal.mapping.rules`
    changes that. The patterns of these rules have Java's meaning. `kcluster up` refuses those that
    it cannot apply as Java does, such as Unicode classes, nested classes, and flags other than i
    and s.

    \b
    kcluster cert client alice
    """
    from kcluster.supervisor_client.client_settings import certificate_file
    from kcluster.supervisor_client.find import recorded_cluster

    directory = _certificate_dir(cluster, recorded_cluster(cluster)[1])
    from kcluster.processes.datadir.certificate_authority import issue_for_client

    path = certificate_file(directory, name.strip())
    try:
        subject = issue_for_client(directory, name.strip(), path)
    except ValueError as error:
        what = f"{name!r} cannot be the subject of a certificate"
        why = str(error) or "its parts can be CN, OU, O, L, ST, C, STREET, DC and UID"
        raise InvalidInput(what, why, "kcluster cert client CN=alice,OU=Dev") from None
    output.print_document(str(path))
    output.note(f"its subject is {subject}")


def _certificate_dir(name: str, cluster_file: ClusterFile) -> Path:
    from kcluster.supervisor_client.cluster_file import security_dir
    from kcluster.supervisor_client.directories import cluster_directory

    if not cluster_file.security.has_tls:
        why = "its Kafka port uses plaintext, so it has no certificates"
        raise UsageError(
            f"cluster {name} does not use TLS", why, f"kcluster up -c {name} --tls"
        ).suggesting_start()
    return security_dir(cluster_directory(name))
