"""Mutual TLS for all brokers and clients of a run. Each process finds the files through `CHAOS_TLS`."""

import functools
import os
import shutil
from pathlib import Path

from harness.certificates import Authority, Certificate
from harness.wire import Wire

from .network import address


def enable(folder, hosts):
    """Issues one certificate that all brokers and clients share."""
    authority = Authority(folder, "tls")
    own = authority.issue("chaos", names=[f"IP:{address(host)}" for host in hosts])
    shutil.copy(own.keystore, authority.directory / "keystore.pem")
    authority.write_properties(authority.directory / "client.properties", own)
    os.environ["CHAOS_TLS"] = str(authority.directory)
    os.environ["OTTLA_COMMAND_CONFIG"] = str(authority.directory / "client.properties")


@functools.cache
def _files():
    if "CHAOS_TLS" not in os.environ:
        return None
    directory = Path(os.environ["CHAOS_TLS"])
    keystore = directory / "keystore.pem"
    return Authority(directory.parent, directory.name), Certificate(keystore, keystore, keystore)


def _with_files(make, otherwise):
    return make(*_files()) if _files() else otherwise


def broker_settings(listen_at):
    listeners = {"listeners": f"SSL://{listen_at}", "advertised.listeners": f"SSL://{listen_at}"}
    return _with_files(lambda authority, own: {**listeners, **authority.broker_settings(own, "required")}, {})


def librdkafka_settings():
    return _with_files(Authority.librdkafka_settings, {})


@functools.cache
def context():
    return _with_files(Authority.context, None)


def connect(to, **options):
    """A raw protocol connection, with TLS if the run uses it."""
    return Wire(to, tls=context(), **options)
