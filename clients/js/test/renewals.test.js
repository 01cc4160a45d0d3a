// A lease is alive when it is returned, and its renewals wait behind nothing.

import assert from "node:assert/strict";
import os from "node:os";
import { test } from "node:test";

import { eventually, scripted, together } from "./support.js";

const RENEW = "lease_keep_alive";
/** So long that only `suspend` lets it pass. */
const ttl = 600_000;

/** Returns a function that advances the clocks but no timer, as a sleep of the machine does. */
function suspender(t) {
  const { now } = Date;
  const { uptime } = os;
  let sleptMs = 0;
  t.mock.method(Date, "now", () => now() + sleptMs);
  t.mock.method(os, "uptime", () => uptime() + sleptMs / 1000);
  return (ms) => (sleptMs += ms);
}

for (const isRenewing of [false, true]) {
  test(`a loss is signalled soon after waking (renewing: ${isRenewing})`, async (t) => {
    const suspend = suspender(t);
    const { db, nth } = await scripted(t, ({ name }) => name === RENEW);
    const lease = await db.lease({ ttl });
    if (isRenewing) {
      suspend(ttl / 2);
      await nth(RENEW, 1);
    }
    suspend(ttl);
    await eventually(() => lease.signal.aborted);
  });
}

test("a slow grant is renewed until an answer is quick, or replaced", async (t) => {
  const suspend = suspender(t);
  const shares = [0.4, 1, 0.4, 0.6, 0.4];
  const { db, all } = await scripted(t, ({ name, refuse }) => {
    if (name !== RENEW && name !== "lease_grant") return false;
    const share = shares.shift() ?? 0;
    suspend(share * ttl);
    if (share === 1) refuse("not_found");
    return share === 1;
  });
  const lease = await db.lease({ ttl, deadline: Infinity });
  assert.deepEqual([lease.isLost, all("lease_grant").length, all(RENEW).length], [false, 2, 3]);
});

test("a lease that cannot be kept is revoked instead of returned", async (t) => {
  const suspend = suspender(t);
  const sleepsAtLeases = ({ name }) => void (name.startsWith("lease_") && suspend(ttl));
  const { db, nth } = await scripted(t, sleepsAtLeases);
  await assert.rejects(db.lease({ ttl }), { code: "timeout" });
  await nth("lease_revoke", 1);
});

test("a renewal skips a full window and an overload, and is retried soon", async (t) => {
  const suspend = suspender(t);
  let isBusy = true;
  const takes = ({ name }) => isBusy && (name === "put" || name === RENEW);
  const { db, nth } = await scripted(t, takes, { limits: { window: 4 } });
  await db.lease({ ttl });
  together(10, () => db.put("a", "1")).catch(() => {});
  const put = await nth("put", 4);
  const signs = setInterval(() => put.socket.send(new Uint8Array()), 100);
  t.after(() => clearInterval(signs));
  put.refuse("overloaded");
  suspend(ttl / 2);
  (await nth(RENEW, 1)).refuse("overloaded");
  (await nth(RENEW, 2)).refuse("internal");
  assert.equal((await nth(RENEW, 3)).socket, put.socket);
  isBusy = false;
  put.socket.terminate();
});

test("slow renewals share a second connection while they need it", async (t) => {
  let isClogged = true;
  const takes = ({ name, socket }) => isClogged && name === RENEW && socket.hello.session !== 0;
  const { db, all } = await scripted(t, takes);
  const leases = await together(2, () => db.lease({ ttl: 6000 }));
  const second = () => all(RENEW).filter(({ socket }) => socket.hello.session === 0);
  await eventually(() => second().length >= 4);
  isClogged = false;
  const [socket, ...others] = new Set(second().map((request) => request.socket));
  assert.equal(others.length, 0);
  await eventually(() => socket.readyState === socket.CLOSED);
  assert.ok(leases.every((lease) => !lease.isLost));
});

test("a lock that is cancelled before its grant is sent sends nothing", async (t) => {
  const { db, all } = await scripted(t, () => false);
  const stop = new AbortController();
  const locking = db.lock("job", assert.fail, { signal: stop.signal });
  stop.abort();
  await assert.rejects(locking, { name: "AbortError" });
  await db.status();
  assert.equal(all("lease_grant").length, 0);
});
