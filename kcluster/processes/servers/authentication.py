"""Gives the state machine of a broker what it needs to let clients authenticate."""

from __future__ import annotations

import fcntl
import os
from pathlib import Path
from random import SystemRandom

from kcluster.core.broker.broker import BrokerCore
from kcluster.processes.datadir.token_keys import SETTING, JwksFile
from kcluster.processes.servers.server import ServerRuntime
from kcluster.world.durable_files import make_directory
from kcluster.world.slow_work import SlowWorkThread

SECRET_BYTES = 32


def require_authentication(core: BrokerCore, runtime: ServerRuntime, security_dir: Path) -> None:
    """Make the broker require SASL authentication from its clients.

    Raises UsageError when the file with the keys for tokens cannot be used."""
    has_tokens = "OAUTHBEARER" in core.state.security.mechanisms
    url = core.state.settings.get_str(SETTING) if has_tokens else ""
    try:
        secret = load_salt_secret(security_dir)
    except OSError as error:  # the broker also has to start on a full disk
        runtime.write_log(f"salts for unknown users will change at the next start: {error}")
        secret = os.urandom(SECRET_BYTES)
    thread = SlowWorkThread(runtime.loop, runtime.post)
    keys = JwksFile(url, runtime.write_log)
    core.require_authentication(SystemRandom(), thread.submit, keys.current_keys, secret.hex())


def load_salt_secret(security_dir: Path) -> bytes:
    """Return the secret from which all brokers of a cluster derive fake SCRAM salts for unknown
    users. The first broker that needs it writes it to a file. Raises OSError."""
    make_directory(security_dir, mode=0o700)
    fd = os.open(security_dir / "salts.key", os.O_RDWR | os.O_CREAT | os.O_CLOEXEC, 0o600)
    try:
        fcntl.flock(fd, fcntl.LOCK_EX)
        secret = os.read(fd, SECRET_BYTES)
        if len(secret) < SECRET_BYTES:
            secret = os.urandom(SECRET_BYTES)
            os.pwrite(fd, secret, 0)
        return secret
    finally:
        os.close(fd)
