"""Backups, archives and exports of keys of 1 KB, and restoring them."""

import json
import subprocess
import time
from collections.abc import Iterator
from dataclasses import replace
from functools import partial
from pathlib import Path

from results import Cost
from stores import cpu_seconds, free_addresses, wait_for
from width.lists import cli, has_count, has_keys
from width.meter import Meter, children, expect
from width.rows import ONE, Fixture, either, rows
from width.target import Target

LARGE_KEYS = (5000, 50_000)
VALUE_BYTES = 1000


def large_entries(target: Target, count: int) -> Iterator[tuple[bytes, bytes]]:
    """Yields keys with different values, so that compression gains little."""
    values = target.draw.text(count * VALUE_BYTES)
    for n in range(count):
        yield target.draw.key(n), values[n * VALUE_BYTES : (n + 1) * VALUE_BYTES]


def fill_large(target: Target, count: int) -> None:
    """Writes those keys."""
    target.put_all(large_entries(target, count))


def recipient(target: Target) -> str:
    """Returns the public key of the file `age.key`."""
    if not (target.folder / "age.key").exists():
        target.run("age-keygen", "-o", "age.key")
    return target.run("age-keygen", "-y", "age.key").decode().strip()


def save(target: Target, size: int, options: str) -> tuple[Path, Cost]:
    """Saves a backup. etcd's snapshot is encrypted by the program `age`."""
    path, key = target.folder / target.new_name(), recipient(target)
    with target.command_meter(size) as meter:
        target.command(f"backup save {path} {options.format(key=key)}", f"snapshot save {path}")
        if "encrypt" in options and not target.is_quorate:
            target.run("age", "-r", key, "-o", f"{path}.age", path)
    expect(path.stat().st_size > 0.7 * VALUE_BYTES * size)
    return path, meter.cost


def restore_from(target: Target, size: int, path: Path, is_encrypted: bool = False) -> Cost:
    """Makes a data directory from a backup or an archive. No node takes part."""
    home = target.folder / target.new_name()
    home.mkdir()
    client, peer = free_addresses(2)
    node = f'id = 1\nclient = "{client}"\npeer = "{peer}"\ndata_dir = "data"'
    (home / "config.toml").write_text(f'[cluster]\nname = "restored"\n[[node]]\n{node}\n')
    with Meter([], size, children) as meter:
        if target.is_quorate:
            identity = ["--identity", "age.key"] if is_encrypted else []
            command = [target.store.command[0], "restore", path, "--config", home, *identity]
            expect(has_count(target.run(*command), size))
        else:
            if is_encrypted:
                target.run("age", "-d", "-i", "age.key", "-o", home / "plain", f"{path}.age")
                path = home / "plain"
            etcdutl = target.etcd_tool("etcdutl")
            target.run(etcdutl, "snapshot", "restore", path, "--data-dir", home / "data")
            expect((home / "data/member/snap/db").stat().st_size > VALUE_BYTES * size)
    return meter.cost


def backup(target: Target, size: int, options: str = "") -> Cost:
    """Times only the saving."""
    return save(target, size, options)[1]


def restore(target: Target, size: int, options: str = "") -> Cost:
    """Times only the restoring."""
    return restore_from(target, size, save(target, size, options)[0], "encrypt" in options)


def verify(target: Target, size: int) -> Cost:
    """Compares the store with an export. On etcd, a program would at least have to list it."""
    if target.is_quorate:
        with (target.folder / "export").open("wb") as file:
            expect(target.start(*target.words("export /k/ -q"), stdout=file).wait(), 0)
    with target.command_meter(size) as meter:
        printed = target.command("verify export", "get /k/ --prefix -w json")
    expect((has_count if target.is_quorate else has_keys)(printed, size))
    return meter.cost


def archive(target: Target, size: int) -> tuple[Path, Cost]:
    """Writes keys while `backup follow` runs. The nodes' time includes the writes."""
    path = target.folder / target.new_name()

    def has_reached(revision: int) -> bool:
        time.sleep(0.1)
        archives = json.loads(target.http("GET", "/v1/status")).get("archives", [])
        return any(it["revision"] >= revision for it in archives)

    words = target.words(f"backup follow {path} --within 1s")
    archiver = target.start(*words, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL)
    wait_for("the archive's base", partial(has_reached, target.node.revision()))
    with target.meter(size, lambda: cpu_seconds(archiver.pid)) as meter:
        revision = target.put_all(large_entries(target, size))
        wait_for("the archive", partial(has_reached, revision))
    archiver.terminate()
    archiver.wait()
    return path, meter.cost


def watch_into_file(target: Target, size: int) -> Cost:
    """Does the nearest thing on etcd, which has no archives: prints each write to a file."""
    path = target.folder / target.new_name()
    words = target.words(f"watch --prefix /k/ --rev {target.node.revision() + 1}")
    with path.open("wb") as file:
        watch = target.start(*words, stdout=file)
    printed = size * len(b"PUT\n%s\n\n" % target.draw.key(0)) + size * VALUE_BYTES
    with target.meter(size, lambda: cpu_seconds(watch.pid)) as meter:
        fill_large(target, size)
        wait_for("the events", lambda: path.stat().st_size == printed)
    watch.kill()
    return meter.cost


def restore_archive(target: Target, size: int) -> Cost:
    """Restores an archive that has all keys as writes after its base, or a snapshot of etcd."""
    if target.is_quorate:
        return restore_from(target, size, archive(target, size)[0])
    fill_large(target, size)
    return restore(target, size)


LARGE = Fixture(fill=fill_large)
ENCRYPTED, AS_ETCD = "--encrypt-to {key}", "--format etcd"
#: A store that no other row has written to.
EMPTY = replace(ONE, is_shared=False)

ROWS = [
    *rows(LARGE, LARGE_KEYS, "key", {
        "backup.save.cli": backup,
        "backup.save-encrypted.cli": partial(backup, options=ENCRYPTED),
        "backup.save-as-etcd.cli": partial(backup, options=AS_ETCD),
        "backup.restore.cli": restore,
        "backup.restore-encrypted.cli": partial(restore, options=ENCRYPTED),
        "backup.restore-as-etcd.cli": partial(restore, options=AS_ETCD),
        "backup.export.cli": cli("export /k/", "-w json"),
        "backup.verify.cli": verify,
    }),
    *rows(EMPTY, LARGE_KEYS, "key", {
        "archive.follow.cli": either(lambda it, size: archive(it, size)[1], watch_into_file),
        "archive.restore.cli": restore_archive,
    }),
]  # fmt: skip
