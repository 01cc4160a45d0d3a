"""Single puts and gets, large values and transactions on three nodes, and deleting a prefix."""

from collections.abc import Callable
from dataclasses import replace
from functools import partial

import quorate
from aetcd.rpc import rpc_pb2 as pb

from results import Cost
from width.drivers import go, js, rust
from width.meter import expect
from width.rows import KEYS, ONE, TASKS, THREE, Job, rows
from width.target import Target, base64_of, under

STEPS, KILOBYTES = (10, 100), (100, 1000)
#: Puts a key's value, or checks that it has this value.
Access = Callable[[Target, str, bytes], object]


def json_put(target: Target, key: str, value: bytes) -> None:
    """Puts by etcd's JSON."""
    target.json("kv/put", key=key.encode(), value=value)


def json_get(target: Target, key: str, value: bytes) -> None:
    """Gets by etcd's JSON."""
    expect(target.json("kv/range", key=key.encode())["kvs"][0]["value"], base64_of(value))


def http_put(target: Target, key: str, value: bytes) -> None:
    """Puts by Quorate's HTTP API, for which etcd has its JSON."""
    if target.is_quorate:
        target.http("PUT", f"/v1/kv/{key}", value)
    else:
        json_put(target, key, value)


def http_get(target: Target, key: str, value: bytes) -> None:
    """Gets by Quorate's HTTP API, for which etcd has its JSON."""
    if target.is_quorate:
        expect(target.http("GET", f"/v1/kv/{key}"), value)
    else:
        json_get(target, key, value)


def grpc_get(target: Target, key: str, value: bytes) -> None:
    """Gets by gRPC."""
    expect(target.range(key=key.encode()).kvs[0].value, value)


def value_job(access: Access, is_put: bool, is_command: bool = False) -> Job:
    """Returns a job that repeats an access to a value of `size` kilobytes."""

    def job(target: Target, size: int) -> Cost:
        key, value = target.new_name(), target.draw.text(size * 1000)
        target.put(key.encode(), b"" if is_put else value)
        meter = target.command_meter() if is_command else target.meter()
        cost = meter.repeat(lambda: access(target, key, value), size)
        grpc_get(target, key, value)
        return cost

    return job


async def python_access(target: Target, size: int, is_put: bool, is_large: bool) -> Cost:
    """Accesses a value of `size` kilobytes in one task, or a small one in `size` tasks."""
    key = target.new_name().encode()
    value = target.draw.text(size * 1000) if is_large else target.value
    target.put(key, b"" if is_put else value)
    async with target.python() as db:

        async def get() -> None:
            expect((await db.get(key)).value, value)

        call = partial(db.put, key, value) if is_put else get
        units, tasks = (size, 1) if is_large else (1, size)
        cost = await target.meter().repeat_async(call, units, tasks)
        await get()
    return cost


def txn_fields(target: Target, size: int) -> dict[str, object]:
    """Returns a transaction that checks that many keys, and puts as many."""
    key, value = target.draw.key, target.value
    return {
        "compare": [{"key": key(n, b"/absent/"), "version": 0} for n in range(size)],
        "success": [{"request_put": {"key": key(n), "value": value}} for n in range(size)],
    }


def grpc_txn(target: Target, size: int) -> Cost:
    """Sends such transactions by gRPC, 16 at a time."""
    send = partial(target.calls, "KV/Txn", [pb.TxnRequest(**txn_fields(target, size))] * 32, 16)
    return target.meter().repeat(lambda: expect(all(it.succeeded for it in send())), 32 * size)


def json_txn(target: Target, size: int) -> Cost:
    """Sends them as JSON, one at a time."""
    send = partial(target.json, "kv/txn", **txn_fields(target, size))
    return target.meter().repeat(lambda: expect(send()["succeeded"]), size)


async def python_txn(target: Target, size: int) -> Cost:
    """Builds and sends them in 16 tasks."""
    keys = [(target.draw.key(n, b"/absent/"), target.draw.key(n)) for n in range(size)]
    async with target.python() as db:

        async def ours() -> None:
            txn = quorate.Txn()
            for absent, key in keys:
                txn.if_absent(absent).put(key, target.value)
            expect((await db.transaction(txn)).succeeded)

        async def theirs() -> None:
            conditions = [db.transactions.version(absent) == 0 for absent, _ in keys]
            puts = [db.transactions.put(key, target.value) for _, key in keys]
            expect((await db.transaction(conditions, puts, []))[0])

        return await target.meter().repeat_async(ours if target.is_quorate else theirs, size, 16)


def delete_prefix(target: Target, size: int, is_command: bool) -> Cost:
    """Deletes all keys of a prefix."""
    target.fill(size, target.value)
    with (target.command_meter if is_command else target.meter)(size) as meter:
        if is_command:
            target.command("del --prefix /k/ --yes", "del --prefix /k/")
        else:
            target.call("KV/DeleteRange", pb.DeleteRangeRequest(**under()))
    expect(target.count(), 0)
    return meter.cost


IN_FLIGHT = "--outstanding={size}"

ROWS = [
    *rows(THREE, TASKS, "call", {
        "key.put.python": partial(python_access, is_put=True, is_large=False),
        "key.get.python": partial(python_access, is_put=False, is_large=False),
        "key.put.js": js("access", "put", False),
        "key.get.js": js("access", "get", False),
        "key.put.rust": rust("put", IN_FLIGHT),
        "key.get.rust": rust("get", f"{IN_FLIGHT} --keys=10"),
        "key.put.go": go("put", IN_FLIGHT),
        "key.get.go": go("get", f"{IN_FLIGHT} --keys=10"),
    }),
    *rows(THREE, KILOBYTES, "KB", {
        "value.put.grpc": value_job(lambda it, key, value: it.put(key.encode(), value), True),
        "value.get.grpc": value_job(grpc_get, False),
        "value.put.json": value_job(json_put, True),
        "value.get.json": value_job(json_get, False),
        "value.put.http": value_job(http_put, True),
        "value.get.http": value_job(http_get, False),
        "value.put.cli": value_job(
            lambda it, key, value: it.command(f"put {key}", stdin=value), True, is_command=True
        ),
        "value.get.cli": value_job(
            lambda it, key, value: expect(value in it.command(f"get {key}")), False, is_command=True
        ),
        "value.put.python": partial(python_access, is_put=True, is_large=True),
        "value.get.python": partial(python_access, is_put=False, is_large=True),
        "value.put.js": js("access", "put", True),
        "value.get.js": js("access", "get", True),
    }),
    *rows(THREE, STEPS, "step", {
        "txn.steps.grpc": grpc_txn,
        "txn.steps.json": json_txn,
        "txn.steps.python": python_txn,
        "txn.steps.js": js("txn"),
    }),
    # A million keys keep conflicts rare. The store is new, because each run draws the same keys.
    *rows(replace(THREE, is_shared=False), TASKS, "transaction", {
        "txn.tasks.rust": rust("txn", f"{IN_FLIGHT} --keys=1000000"),
        "txn.tasks.go": go("txn", f"{IN_FLIGHT} --keys=1000000"),
    }),
    *rows(ONE, KEYS, "key", {
        "delete.prefix.grpc": partial(delete_prefix, is_command=False),
        "delete.prefix.cli": partial(delete_prefix, is_command=True),
    }),
]  # fmt: skip
