"""Checks the arguments of `connect`, and completes them from the environment."""

from __future__ import annotations

import os
from collections.abc import Callable, Iterable

from .route import addresses, asks_for_tls, split
from .secret import TokenSource
from .transport import FileName, Trust

DEFAULT_ENDPOINTS = "127.0.0.1:7101,127.0.0.1:7102,127.0.0.1:7103"
"""The client addresses of `quorate cluster`."""


class Settings:
    """Where a client connects, and with which credentials."""

    def __init__(
        self,
        endpoints: str | Iterable[str] | None,
        token: str | Callable[[], str] | None,
        token_file: FileName | None,
        ca: FileName | None,
        cert: FileName | None,
        cert_key: FileName | None,
        cluster: str | None = None,
    ) -> None:
        if token is not None and token_file is not None:
            raise TypeError("pass either `token` or `token_file`, not both")
        # The environment's token must not reach a cluster that the program names itself.
        if endpoints is None:
            endpoints = _endpoints_of_environment()
            if cluster is None:
                cluster = os.environ.get("QUORATE_CLUSTER") or None
            ca = _or_variable(ca, "QUORATE_CA")
            if token is None:
                token_file = _or_variable(token_file, "QUORATE_TOKEN_FILE")
            if cert is None:
                cert = _or_variable(cert, "QUORATE_CERT")
                cert_key = _or_variable(cert_key, "QUORATE_CERT_KEY")
        if cert is None and cert_key is not None:
            raise TypeError("`cert_key` (QUORATE_CERT_KEY) needs `cert` (QUORATE_CERT)")
        if cert and cert_key is None:
            cert_key = _key_beside(cert)
        urls = split(endpoints)
        is_encrypted = ca is not None or cert is not None or any(map(asks_for_tls, urls))
        self.addresses = addresses(urls)
        self.cluster = cluster
        self.tokens = TokenSource(token) if token_file is None else TokenSource.of_file(token_file)
        self.tls = Trust(ca, cert, cert_key) if is_encrypted else None


def _key_beside(cert: FileName) -> str | None:
    """Return the `.key` file beside the certificate, as the command line does, if it exists.

    Without that file, the key must be in the certificate's file.
    """
    key = os.path.splitext(cert)[0] + ".key"
    return key if os.path.exists(key) else None


def _or_variable(given: FileName | None, variable: str) -> FileName | None:
    return (os.environ.get(variable) or None) if given is None else given


def _endpoints_of_environment() -> list[str]:
    urls = (os.environ.get("QUORATE_ENDPOINTS") or DEFAULT_ENDPOINTS).replace(",", " ").split()
    try:
        addresses(urls)
    except ValueError as error:
        raise ValueError(f"QUORATE_ENDPOINTS: {error}") from None
    return urls
