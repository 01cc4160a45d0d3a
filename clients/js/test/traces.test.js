// Each call is published on a TracingChannel, in its caller's context.

import assert from "node:assert/strict";
import { AsyncLocalStorage } from "node:async_hooks";
import { tracingChannel } from "node:diagnostics_channel";
import { test } from "node:test";
import { inspect } from "node:util";

import { tracer } from "../src/tracer.js";
import { eventually, giveUp, scripted } from "./support.js";

const channel = tracingChannel("quorate:call");

function subscribe(t, subscribers) {
  channel.subscribe(subscribers);
  t.after(() => channel.unsubscribe(subscribers));
}

/** Returns a list that gets a line for each call that ends. */
function ended(t) {
  const lines = [];
  const asyncEnd = ({ operation, attempts, outcome, code = "" }) => {
    lines.push(`${operation} ${attempts} ${outcome} ${code}`.trim());
  };
  subscribe(t, { asyncEnd });
  return lines;
}

test("a call's events come in order, in the caller's context and the bound one", async (t) => {
  const { db } = await scripted(t, () => false);
  const request = new AsyncLocalStorage();
  const span = new AsyncLocalStorage();
  channel.start.bindStore(span, ({ operation }) => operation);
  t.after(() => channel.start.unbindStore(span));
  const seen = { ann: [], bob: [] };
  const names = ["start", "end", "asyncStart", "asyncEnd"];
  const note = (name) => () => seen[request.getStore()]?.push(`${name} ${span.getStore()}`);
  subscribe(t, Object.fromEntries(names.map((name) => [name, note(name)])));
  const putting = request.run("ann", () => db.put("a", "1"));
  await Promise.all([putting, request.run("bob", () => db.get("a"))]);
  assert.deepEqual(seen.ann, names.map((name) => `${name} put`));
  assert.deepEqual(seen.bob, names.map((name) => `${name} get`));
});

test("each outcome is reported with its attempts", async (t) => {
  const node = await scripted(t, ({ name }) => name === "increment");
  const { db, nth } = node;
  const lines = ended(t);
  const retried = db.increment("n");
  (await nth("increment", 1)).socket.terminate();
  (await nth("increment", 2)).ok();
  await retried;
  const refused = assert.rejects(db.increment("n"));
  (await nth("increment", 3)).refuse("permission_denied");
  await refused;
  await giveUp(node);
  await assert.rejects(db.get("a", { signal: AbortSignal.abort() }));
  const open = assert.rejects(db.increment("n"));
  await nth("increment", 5);
  await db.close();
  await open;
  await assert.rejects(db.get("a"));
  assert.deepEqual(lines, [
    "increment 2 done",
    "increment 1 refused permission_denied",
    "increment 1 cancelled",
    "get 0 cancelled",
    "increment 1 unknown",
    "get 0 refused closed",
  ]);
});

test("no key, value, token or message is published", async (t) => {
  const answer = ({ name, ok, refuse }) => {
    if (name === "get") ok({ entry: { key: "secret", value: "secret" } });
    if (name === "put") refuse("bad_request", { message: "secret" });
    return name === "get" || name === "put";
  };
  const { db } = await scripted(t, answer, { token: "secret" });
  const traces = [];
  subscribe(t, { asyncEnd: (trace) => traces.push(trace) });
  await db.call("get", { key: "secret" });
  await assert.rejects(db.put("secret", "secret"), /secret/);
  assert.deepEqual(traces.map(({ duration }) => duration > 0), [true, true]);
  assert.doesNotMatch(inspect(traces, { depth: null }), /secret/);
  assert.deepEqual(Object.keys(traces[0]).sort(), ["attempts", "duration", "operation", "outcome"]);
});

test("renewals of a lease are not published", async (t) => {
  const { db, all } = await scripted(t, () => false);
  const lines = ended(t);
  await db.lease({ ttl: 3000 });
  await eventually(() => all("lease_keep_alive").length > 1);
  assert.deepEqual(lines, ["lease_grant 1 done"]);
});

test("without a subscriber, no trace is made", async (t) => {
  const { db } = await scripted(t, () => false);
  const trace = t.mock.method(tracer, "trace");
  await db.put("a", "1");
  assert.equal(trace.mock.callCount(), 0);
  ended(t);
  await db.put("a", "1");
  assert.equal(trace.mock.callCount(), 1);
});
