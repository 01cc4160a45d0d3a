"""Three PostgreSQL servers, each managed by Patroni."""

import contextlib
import json
import os
import secrets
import signal
import subprocess
from collections.abc import Iterator
from pathlib import Path
from typing import Any

from machine import (
    ENVIRONMENT,
    Process,
    database_user,
    find_postgres,
    find_program,
    request,
    run,
    wait_for,
)

# How long the primary's lock lasts without a renewal. Patroni accepts nothing shorter.
TTL_SECONDS = 20

# pg_rewind needs checksums. Patroni with psycopg 3 fails on the C locale's default encoding.
INITDB_OPTIONS = ["data-checksums", {"encoding": "UTF8"}]

CLUSTER_SETTINGS = {
    "ttl": TTL_SECONDS,
    "loop_wait": 2,
    "retry_timeout": 8,
    # A commit waits for a replica, and only that replica may be promoted.
    "synchronous_mode": True,
    "synchronous_mode_strict": True,
    "postgresql": {"use_pg_rewind": True, "parameters": {"shared_buffers": "16MB"}},
}


class Server:
    """One PostgreSQL server and its Patroni."""

    def __init__(self, directory: Path, ports: Iterator[int]) -> None:
        self.name = directory.name
        self.port = next(ports)
        self._api_port = next(ports)
        self._directory = directory
        command = [find_program("patroni"), "patroni.yml"]
        self.patroni = Process(command, directory / "patroni.log", database_user())

    def configure(self, store_addresses: list[str], password: str) -> None:
        """Writes Patroni's configuration. JSON is valid YAML."""
        api = f"127.0.0.1:{self._api_port}"
        address = f"127.0.0.1:{self.port}"
        superuser = {"username": "postgres", "password": password}
        config = {
            "scope": "example",
            "name": self.name,
            # This is the only line that concerns Quorate.
            "etcd3": {"hosts": store_addresses},
            "restapi": {"listen": api, "connect_address": api, "authentication": superuser},
            "bootstrap": {"dcs": CLUSTER_SETTINGS, "initdb": INITDB_OPTIONS},
            "watchdog": {"mode": "off"},
            "postgresql": {
                "listen": address,
                "connect_address": address,
                "bin_dir": str(find_postgres()),
                "data_dir": str(self._directory / "data"),
                "pgpass": str(self._directory / "pgpass"),
                "authentication": {
                    "superuser": superuser,
                    "replication": {"username": "replicator", "password": password},
                },
                "parameters": {"unix_socket_directories": ""},
                "basebackup": {"checkpoint": "fast"},
                "pg_hba": ["host all,replication all 127.0.0.1/32 md5"],
            },
        }
        self._directory.mkdir(mode=0o700, exist_ok=True)
        file = self._directory / "patroni.yml"
        file.write_text(json.dumps(config, indent=2))
        if user := database_user():
            for path in (file, self._directory):
                os.chown(path, user.pw_uid, user.pw_gid)

    def patronictl(self, command: str, *arguments: str) -> None:
        """Runs patronictl with this server's configuration."""
        program = [find_program("patronictl"), "--config-file=patroni.yml"]
        run([*program, command, *arguments], self._directory / f"{command}.log")

    def status(self, role: str) -> dict[str, Any]:
        """Returns Patroni's status if the server has this role, or else an empty one."""
        self.patroni.check()
        return request("GET", self._api_port, f"/{role}")

    def kill(self) -> None:
        """Crashes the server. Patroni dies first, so it cannot release the lock."""
        self.patroni.kill()
        wait_for(f"{self.name} to exit", self._abort_postgres)

    def _abort_postgres(self) -> bool:
        if not self.patroni.has_descendants():
            return True
        # Like SIGKILL, SIGQUIT leaves no time for a checkpoint, but it frees the shared memory.
        with contextlib.suppress(FileNotFoundError, IndexError, ProcessLookupError):
            pid = (self._directory / "data" / "postmaster.pid").read_text().split()[0]
            # A server in single-user mode writes its id as a negative number.
            os.kill(abs(int(pid)), signal.SIGQUIT)
        return False


class Database:
    """The servers of one Patroni cluster."""

    def __init__(self, directory: Path, ports: Iterator[int], store_addresses: list[str]) -> None:
        self._password = secrets.token_hex(16)
        self._psql = find_postgres() / "psql"
        self.servers = [Server(directory / f"pg{number}", ports) for number in (1, 2, 3)]
        self.configure(store_addresses)

    def configure(self, store_addresses: list[str]) -> None:
        """Writes each Patroni's configuration. A reload would ignore new addresses."""
        for server in self.servers:
            server.configure(store_addresses, self._password)

    def find(self, role: str) -> Server | None:
        """Returns a server that is `primary`, `synchronous` or `asynchronous`."""
        return next((server for server in self.servers if server.status(role)), None)

    def write(self, statement: str) -> bool:
        """Runs a statement on whichever server is primary. Returns whether it was acknowledged."""
        return self._run(self.servers, "read-write", statement) is not None

    def read(self, server: Server, query: str) -> list[str]:
        """Returns the rows of a query, or none if the server does not answer."""
        return (self._run([server], "any", query) or "").splitlines()

    def _run(self, servers: list[Server], session: str, statement: str) -> str | None:
        hosts = ",".join(f"127.0.0.1:{server.port}" for server in servers)
        url = f"postgresql://postgres@{hosts}/postgres?target_session_attrs={session}"
        try:
            result = subprocess.run(
                [self._psql, "--no-psqlrc", "--no-align", "--tuples-only", "-c", statement, url],
                env={**ENVIRONMENT, "PGPASSWORD": self._password},
                capture_output=True,
                text=True,
                timeout=10,
            )
        except subprocess.TimeoutExpired:
            return None
        return result.stdout if result.returncode == 0 else None
