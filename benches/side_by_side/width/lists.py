"""Reading many keys: lists, views, and reads after a long history."""

import json
import re
from collections.abc import Callable
from functools import partial
from math import ceil

import quorate.sync
from aetcd.rpc import rpc_pb2 as pb

from results import Cost
from width.drivers import go, js
from width.meter import expect
from width.rows import FILLED, KEYS, Fixture, Job, either, rows
from width.sizes import KEYS_IN_A_FOLDER, PREFIX
from width.target import Target, under


def grpc_range(target: Target, size: int, is_old: bool = False, **fields: object) -> Cost:
    """Makes one request for the prefix. The unit is a key if it returns all, or else the call."""
    wanted = 0 if {"count_only", "min_mod_revision"} & set(fields) else fields.get("limit", size)
    value = b"" if "keys_only" in fields else target.value[:: -1 if is_old else 1]

    def call() -> None:
        reply = target.range(**under(), **fields, revision=target.old_revision if is_old else 0)
        expect((reply.count, len(reply.kvs)), (size, wanted))
        expect(not reply.kvs or reply.kvs[-1].value == value)

    return target.meter().repeat(call, size if wanted == size else 1)


def grpc_pages(target: Target, size: int, is_old: bool = False) -> Cost:
    """Reads pages of 500 at one revision, as Kubernetes does."""

    def call() -> None:
        fields = {**under(), "limit": 500, "revision": target.old_revision if is_old else 0}
        page = target.range(**fields)
        fields["revision"] = fields["revision"] or page.header.revision
        seen = len(page.kvs)
        while page.more:
            page = target.range(**{**fields, "key": page.kvs[-1].key + b"\0"})
            seen += len(page.kvs)
        expect(seen, size)

    return target.meter().repeat(call, size)


def json_range(target: Target, size: int, **fields: object) -> Cost:
    """Reads the prefix by etcd's JSON."""
    read = partial(target.json, "kv/range", **under(), **fields)
    return target.meter().repeat(lambda: expect(len(read()["kvs"]), size), size)


def http_pages(target: Target, size: int) -> Cost:
    """Reads the prefix by Quorate's HTTP API."""

    def call() -> None:
        page = json.loads(target.http("GET", "/v1/kv?prefix=/k/"))
        seen = len(page["entries"])
        while page["more"]:
            rest = f"after={page['entries'][-1]['key']}&revision={page['revision']}"
            page = json.loads(target.http("GET", f"/v1/kv?prefix=/k/&{rest}"))
            seen += len(page["entries"])
        expect(seen, size)

    return target.meter().repeat(call, size)


def has_keys(printed: bytes, size: int) -> bool:
    """Whether a command has printed every key."""
    return size in (printed.count(PREFIX), printed.count(b'"key"'))


def has_folders(printed: bytes, size: int) -> bool:
    """Whether a command has printed every folder."""
    return len(set(re.findall(rb"/k/\d+/", printed))) == ceil(size / KEYS_IN_A_FOLDER)


def has_count(printed: bytes, size: int) -> bool:
    """Whether a command has printed the number of keys."""
    return bool(re.search(rb"\b%d\b" % size, re.sub(rb"(?<=\d),(?=\d)", b"", printed)))


def cli(ours: str, options: str, is_right: Callable[[bytes, int], bool] = has_keys) -> Job:
    """Returns a job for a command, beside `etcdctl get` of the prefix with these options."""

    def job(target: Target, size: int) -> Cost:
        lines = [it.format(old=target.old_revision) for it in (ours, f"get /k/ --prefix {options}")]
        call = partial(target.command, lines[0], lines[1])
        return target.command_meter().repeat(lambda: expect(is_right(call(), size)), size)

    return job


async def python_list(target: Target, size: int, method: str) -> Cost:
    """Reads each key and value. aetcd has one way for that, and Quorate has three."""
    async with target.python() as db:

        async def call() -> None:
            if not target.is_quorate:
                pairs = [(it.key, it.value) for it in await db.get_prefix(PREFIX)]
            elif method == "read_all":
                pairs = [(it.key, it.value) for it in (await db.read_all(PREFIX))[0]]
            elif method == "scan":
                pairs = [(it.key, it.value) async for it in db.scan(PREFIX)]
            else:
                async with db.view(PREFIX) as view:
                    pairs = [(it.key, it.value) for it in view.entries().values()]
            expect((len(pairs), pairs[-1][1]), (size, target.value))

        return await target.meter().repeat_async(call, size)


def python_blocking(target: Target, size: int) -> Cost:
    """Scans with the blocking client."""
    with quorate.sync.connect(target.node.address) as db:
        return target.meter().repeat(
            lambda: expect(len([(it.key, it.value) for it in db.scan(PREFIX)]), size), size
        )


async def python_view(target: Target, size: int, is_listed: bool) -> Cost:
    """Puts a key, waits until a view has it, and perhaps takes all entries."""
    key = target.draw.key(0)
    async with target.python() as db, db.view(PREFIX) as view:

        async def call() -> None:
            revision = await db.put(key, target.value)
            while view.get(key).mod_revision < revision:
                await view.changed()
            expect(not is_listed or len(view.entries()) == size)

        return await target.meter().repeat_async(call, size if is_listed else 1)


async def python_copy(target: Target, size: int, is_listed: bool) -> Cost:
    """Does the same with a dict that a watch of aetcd updates."""
    key = target.draw.key(0)
    async with target.python() as db:
        copy = {it.key: it for it in await db.get_prefix(PREFIX)}
        events = aiter(await db.watch_prefix(PREFIX))

        async def call() -> None:
            await db.put(key, target.value)
            copy[key] = (await anext(events)).kv
            expect(not is_listed or len(dict(copy)) == size)

        return await target.meter().repeat_async(call, size if is_listed else 1)


def view_job(is_listed: bool) -> Job:
    """Joins those two."""
    return either(*(partial(it, is_listed=is_listed) for it in (python_view, python_copy)))


def churn(target: Target, count: int) -> None:
    """Writes and deletes keys, as a queue does. After them come 100 keys that stay."""
    target.fill(count, target.value)
    for folder in range(ceil(count / KEYS_IN_A_FOLDER)):
        target.call("KV/DeleteRange", pb.DeleteRangeRequest(**under(b"/k/%04d/" % folder)))
    target.old_revision = target.fill(100, target.value, b"/k/z")
    target.put(b"/newer", target.value)


def first_ten(target: Target, _: int, is_old: bool) -> Cost:
    """Reads the first ten keys after the deleted ones."""
    read = partial(target.range, **under(), limit=10, revision=target.old_revision * is_old)
    return target.meter().repeat(lambda: expect(len(read().kvs), 10))


def compact(target: Target, size: int) -> Cost:
    """Discards that history."""
    request = pb.CompactionRequest(revision=target.old_revision, physical=True)
    cost = target.meter(size).once(lambda: target.call("KV/Compact", request))
    expect(target.count(), 100)
    return cost


NEWEST_FIRST = partial(grpc_range, sort_order="DESCEND", sort_target="MOD")
READ_ALL = partial(python_list, method="read_all")
COUNT = "--count-only -w fields"
CHURNED = Fixture(fill=churn)

ROWS = [
    *rows(FILLED, KEYS, "key", {
        "list.all.grpc": grpc_range,
        "list.keys.grpc": partial(grpc_range, keys_only=True),
        "list.sorted.grpc": NEWEST_FIRST,
        "list.pages.grpc": grpc_pages,
        "list.old.grpc": partial(grpc_range, is_old=True),
        "list.old-pages.grpc": partial(grpc_pages, is_old=True),
        "list.all.json": json_range,
        "list.keys.json": partial(json_range, keys_only=True),
        "list.all.http": either(http_pages, json_range),
        "list.all.cli": cli("range --prefix /k/", ""),
        "list.as-json.cli": cli("range --prefix /k/ -o json", "-w json"),
        "list.as-table.cli": cli("range --prefix /k/ -o table", ""),
        "list.keys.cli": cli("ls /k/", "--keys-only"),
        "list.folders.cli": cli("ls /k/ --delimiter /", "--keys-only", has_folders),
        "list.reverse.cli": cli("range --prefix /k/ --reverse", "--order DESCEND"),
        "list.old.cli": cli("range --prefix /k/ --revision {old}", "--rev {old}"),
        "list.count.cli": cli("range --prefix /k/ --count", COUNT, has_count),
        "list.du.cli": cli("du --json", COUNT, has_count),
        "list.all.python": READ_ALL,
        "list.scan.python": partial(python_list, method="scan"),
        "list.blocking.python": either(python_blocking, READ_ALL),
        "list.all.js": js("list", "readAll"),
        "list.scan.js": js("list", "scan"),
        "list.all.go": go("list", "--prefix=/k/ --keys={size}"),
        "view.open.python": partial(python_list, method="view"),
        "view.open.js": js("list", "view"),
        "view.entries.python": view_job(is_listed=True),
        "view.entries.js": js("view", True),
    }),
    *rows(FILLED, KEYS, "call", {
        "list.count.grpc": partial(grpc_range, count_only=True),
        "list.first.grpc": partial(grpc_range, limit=1),
        "list.newest.grpc": partial(NEWEST_FIRST, limit=1),
        "list.changed-since.grpc": partial(grpc_range, min_mod_revision=2**40),
        "list.old-first.grpc": partial(grpc_range, is_old=True, limit=1),
        "view.change.python": view_job(is_listed=False),
        "view.change.js": js("view", False),
    }),
    *rows(CHURNED, KEYS, "call", {
        "history.first-ten.grpc": partial(first_ten, is_old=False),
        "history.old-first-ten.grpc": partial(first_ten, is_old=True),
    }),
    *rows(CHURNED, KEYS, "key", {"history.compact.grpc": compact}),
]  # fmt: skip
