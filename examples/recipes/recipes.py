"""Nine jobs in a few lines each, for the manual. Running this file checks their promises.

It finds the cluster in QUORATE_ENDPOINTS, and overwrites the keys that the recipes use.
"""

import asyncio
import contextlib
import json
import logging
import time
from collections.abc import AsyncIterator, Awaitable, Callable, Coroutine
from typing import Any

import quorate
from quorate import Txn


# begin: configuration
async def follow_config(db: quorate.Client, apply: Callable[[Any], None]) -> None:
    """Call `apply` with the configuration, and again after each change."""
    async with db.view("config/") as config:  # Keeps its contents during an outage.
        while True:
            entry = config.get("config/app")
            try:
                apply(entry.json() if entry else {})
            except ValueError:
                logging.exception("keeping the previous configuration")
            await config.changed()


# end: configuration


# begin: rate-limit
async def is_allowed(db: quorate.Client, user: str) -> bool:
    """Allow 100 requests in the 60 seconds after a user's first one."""
    try:
        return await db.within(3).increment(f"rate/{user}", ttl=60) <= 100
    except quorate.QuorateError:
        logging.exception("refusing a request that could not be counted")
        return False


# end: rate-limit


# begin: ledger
async def pay(db: quorate.Client, payment: str, payer: str, payee: str, amount: int) -> bool:
    """Move an amount once, however often this is called. Return false if the balance is too low."""
    receipt = f"payment/{payment}"
    txn = Txn().if_absent(receipt).put(receipt, "").increment(f"account/{payee}", amount)
    unsettled = None
    while True:
        try:
            if unsettled:  # It must not pay after the next attempt was refused.
                await db.resolve(unsettled)
                unsettled = None
            # If the condition fails, an earlier attempt has paid.
            return not (await db.spend(f"account/{payer}", amount, txn)).is_short
        except quorate.Unknown as unknown:  # From `resolve`, it means that there is no record.
            unsettled = None if unsettled else unknown
        except quorate.NotExecuted as error:
            if not error.may_retry:
                raise
        await asyncio.sleep(0.1)


# end: ledger


# begin: worker
async def work(db: quorate.Client, send: Callable[[str], Awaitable[None]]) -> None:
    """Send each mail. One that fails is tried again later, and is put aside after 5 attempts."""

    async def handle(mail: quorate.Item) -> Txn:
        await send(mail.text)  # This may happen twice.
        return Txn().increment("sent")  # This happens once.

    await db.queue("mails", max_attempts=5, dead="mails-failed").work(handle)


# end: worker


# begin: registration
async def serve(db: quorate.Client, address: str, stopping: asyncio.Event) -> None:
    """Be listed until `stopping` is set. After an outage the key comes back by itself."""
    async with db.register(f"services/mail/{address}", address, ttl=10):
        await stopping.wait()


async def follow_servers(db: quorate.Client, use: Callable[[list[str]], None]) -> None:
    """Call `use` with the registered addresses, and again after each change."""
    async with db.view("services/mail/") as servers:
        while True:
            use([entry.text for entry in servers.entries().values()])
            await servers.changed()


# end: registration


# begin: election
async def lead(db: quorate.Client, name: str) -> None:
    """Queue a mail each minute, for as long as this program is the leader."""
    while True:
        try:
            async with db.election("scheduler").campaign(name) as leading:  # Cancelled if lost.
                while True:
                    await db.queue("mails").put("digest", Txn().if_held(leading))
                    await asyncio.sleep(60)
        except quorate.QuorateError as error:
            if isinstance(error, quorate.NotExecuted) and not error.may_retry:
                raise
            logging.warning("campaigning again: %s", error)


# end: election


# begin: scheduled-job
async def schedule_reports(db: quorate.Client, seconds: int) -> None:
    """Queue one report in each period, however many programs run this."""
    while True:
        period = int(time.time() // seconds)
        once = Txn().if_value("scheduled", period, "<").put("scheduled", period)
        try:
            await db.put_if("scheduled", 0, None)  # Creates the key if it is absent.
            await db.transaction(once.enqueue("reports", period))
            await asyncio.sleep((period + 1) * seconds - time.time())
        except quorate.QuorateError as error:
            logging.warning("trying again: %s", error)  # The condition makes that safe.
            await asyncio.sleep(1)


# end: scheduled-job


# begin: login-sessions
async def log_in(db: quorate.Client, session: str, user: str) -> None:
    """Start a session that ends after 30 minutes without use."""
    await db.put(f"login/{session}", user, ttl=1800)


async def user_of(db: quorate.Client, session: str) -> str | None:
    """Return the session's user, and restart its 30 minutes."""
    entry = await db.get(f"login/{session}")
    return entry.text if entry and await db.touch(entry.key) else None


# end: login-sessions


# begin: unique-index
async def set_email(db: quorate.Client, user: str, email: str) -> bool:
    """Set a user's address. Return false if another user has it."""
    record, index = f"user/{user}", f"email/{email}"
    while not (owner := await db.get(index)):
        old = await db.get(record)
        txn = Txn().if_absent(index).if_unchanged(record, old.mod_revision if old else 0)
        if old:
            txn.delete(f"email/{old.text}")
        if await db.transaction(txn.put(record, email).put(index, user)):
            return True
    return owner.text == user


# end: unique-index


@contextlib.asynccontextmanager
async def running(*jobs: Coroutine[Any, Any, None]) -> AsyncIterator[None]:
    """Run jobs for the length of a block."""
    tasks = [asyncio.create_task(job) for job in jobs]
    try:
        yield
    finally:
        for task in tasks:
            task.cancel()
        for task in tasks:
            with contextlib.suppress(asyncio.CancelledError):
                await task


async def until(condition: Callable[[], object]) -> None:
    """Wait for a condition."""
    while not condition():  # noqa: ASYNC110 - the recipes report to plain functions
        await asyncio.sleep(0.01)


async def check_configuration(db: quorate.Client) -> None:
    """A change arrives."""
    seen: list[Any] = []
    async with running(follow_config(db, seen.append)):
        for limit in (1, 2):
            await db.put("config/app", json.dumps({"limit": limit}))
            await until(lambda: seen and seen[-1] == {"limit": limit})  # noqa: B023


async def check_rate_limit(db: quorate.Client) -> None:
    """Exactly the limit is allowed."""
    allowed = 0
    while allowed < 100:  # A request that timed out is refused, but may have been counted.
        await db.delete("rate/ann")
        allowed = sum([await is_allowed(db, "ann") for _ in range(110)])
    assert allowed == 100


async def check_ledger(db: quorate.Client) -> None:
    """Of 20 payments that are each made twice, the 10 affordable ones are paid once."""
    reset = Txn().delete_range(prefix="payment/").put("account/ann", 100).put("account/bob", 0)
    await db.transaction(reset)
    paid = await asyncio.gather(*[pay(db, str(n // 2), "ann", "bob", 10) for n in range(40)])
    assert sum(paid) == 20
    assert [entry.text for entry in (await db.read_all("account/"))[0]][:2] == ["0", "100"]


async def check_worker(db: quorate.Client) -> None:
    """A bad mail holds up no other."""

    async def send(address: str) -> None:
        if "@" not in address:
            raise ValueError(f"{address!r} is not an address")

    await db.transaction(Txn().delete_range(prefix="queue/mails/").delete("sent"))
    for address in ("nobody", "ann@example.org", "bob@example.org"):
        await db.queue("mails").put(address)
    async with db.view("sent") as sent, running(work(db, send)):
        await until(lambda: (entry := sent.get("sent")) and entry.text == "2")
    assert (await db.queue("mails").count())[0] == 1


async def check_registration(db: quorate.Client) -> None:
    """A server is listed while it runs."""
    seen: list[list[str]] = []
    stopping = asyncio.Event()
    async with running(serve(db, "10.0.0.7:25", stopping), follow_servers(db, seen.append)):
        await until(lambda: seen and "10.0.0.7:25" in seen[-1])
        stopping.set()
        await until(lambda: "10.0.0.7:25" not in seen[-1])


async def check_election(db: quorate.Client) -> None:
    """Only the leader queues a mail."""
    await db.delete_range(prefix="queue/mails/")
    async with db.view("queue/mails/") as mails, running(lead(db, "a"), lead(db, "b")):
        await until(mails.entries)
        while len(await db.election("scheduler").candidates()) < 2:  # noqa: ASYNC110 - no event
            await asyncio.sleep(0.05)
        assert (await db.queue("mails").count())[0] == 1


async def check_scheduled_job(db: quorate.Client) -> None:
    """No period gets two reports, and reports go on when a scheduler stops."""
    await db.transaction(Txn().delete_range(prefix="queue/reports/").delete("scheduled"))
    periods = []

    async def take_two() -> None:
        for _ in range(2):
            async with await db.queue("reports").take() as report:
                periods.append(int(report.text))
                await report.acknowledge()

    async with running(schedule_reports(db, 1)):
        async with running(schedule_reports(db, 1)):
            await take_two()
        await take_two()
    assert periods == sorted(set(periods))


async def check_login_sessions(db: quorate.Client) -> None:
    """Use extends a session, but does not bring it back after a logout."""
    await log_in(db, "7f3a", "ann")
    before = await db.get("login/7f3a")
    assert await user_of(db, "7f3a") == "ann"
    after = await db.get("login/7f3a")
    assert before is not None
    assert after is not None
    assert after.lease
    assert after.mod_revision > before.mod_revision
    await db.delete("login/7f3a")
    assert await user_of(db, "7f3a") is None


async def check_unique_index(db: quorate.Client) -> None:
    """Of ten users, one gets an address. It is free again when that user changes it."""
    await db.transaction(Txn().delete_range(prefix="user/").delete_range(prefix="email/"))
    got = await asyncio.gather(*[set_email(db, str(n), "a@example.org") for n in range(10)])
    assert sum(got) == 1
    winner = str(got.index(True))
    assert await set_email(db, winner, "a@example.org")
    assert await set_email(db, winner, "b@example.org")
    assert await set_email(db, "late", "a@example.org")


async def main() -> None:
    """Check each recipe."""
    async with quorate.connect(deadline=30) as db:
        for check in (
            check_configuration,
            check_rate_limit,
            check_ledger,
            check_worker,
            check_registration,
            check_election,
            check_scheduled_job,
            check_login_sessions,
            check_unique_index,
        ):
            await asyncio.wait_for(check(db), 120)
            print(check.__name__.removeprefix("check_"), "ok")


if __name__ == "__main__":
    asyncio.run(main())
