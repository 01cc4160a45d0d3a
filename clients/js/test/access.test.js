// TLS, tokens, the environment, and the reasons for which a connection fails.

import assert from "node:assert/strict";
import { execFile, spawn } from "node:child_process";
import { once } from "node:events";
import { appendFile, copyFile, rm } from "node:fs/promises";
import { test } from "node:test";
import { promisify } from "node:util";

import { connect } from "../src/index.js";
import { addresses } from "../src/route.js";
import { eventually, mockNode, setUp, together } from "./support.js";

const program = process.env.QUORATE_BINARY || "quorate";

function run(cluster, command) {
  return promisify(execFile)(program, command.split(" "), { cwd: cluster.folder });
}

/** On a busy machine, a short deadline can pass before the first answer. */
function failsWith(pattern, endpoints, settings) {
  return eventually(async () => {
    const attempt = connect(endpoints, { deadline: 300, ...settings });
    return pattern.test(await attempt.then((db) => db.close(), String));
  });
}

test("certificates come from files, and a renewed CA needs no restart", async (t) => {
  let node;
  t.after(() => node?.kill("SIGKILL"));
  const { cluster, db: plain } = await setUp(t);
  await plain.close();
  const start = () => {
    const options = { cwd: cluster.folder, stdio: "ignore" };
    node = spawn(program, ["node", "--with-parent", "--id", "1"], options);
  };
  for (const command of ["init", "node 1"]) await run(cluster, `certs ${command}`);
  const { stdout, stderr } = await run(cluster, "certs client app");
  const cert = `${cluster.folder}/${/--cert \S*?(certs\/[^\s,]+)/.exec(stdout + stderr)[1]}`;
  const ca = `${cluster.folder}/certs/ca.pem`;
  await failsWith(/speaks no TLS/, cluster.endpoints, { ca });
  await cluster.kill(1);
  const tls = '[tls]\nmode = "require"\nclient_certificates = true\n';
  await appendFile(`${cluster.folder}/config.toml`, tls);
  start();
  const db = await connect(cluster.endpoints, { ca, cert, deadline: 30_000 });
  t.after(() => db.close());
  await db.put("a", "1");
  await failsWith(/encrypted connections only/, cluster.endpoints);
  await failsWith(/not signed by a CA/, cluster.endpoints, { tls: true });
  await failsWith(/asks for a certificate/, cluster.endpoints, { ca });
  for (const command of ["init", "node 1"]) await run(cluster, `certs ${command} --renew`);
  node.kill("SIGKILL");
  await once(node, "exit");
  start();
  assert.equal(await db.increment("a"), 2);
});

test("calls, watches and locks go on when the token is replaced and revoked", async (t) => {
  const { cluster } = await setUp(t);
  const admin = (command) => run(cluster, `token ${command} --token-file root.token`);
  await run(cluster, "auth init --out root.token");
  for (const name of ["old", "new"]) {
    await admin(`create ${name} --role writer --prefix a/ --prefix lock/job/ --out ${name}.token`);
  }
  const tokenFile = `${cluster.folder}/old.token`;
  const db = await connect(cluster.endpoints, { tokenFile, deadline: 30_000 });
  t.after(() => db.close());
  const changes = db.watch({ prefix: "a/" });
  await db.put("a/n", "0", { ttl: 60_000 });
  await db.lock("job", async () => {
    await copyFile(`${cluster.folder}/new.token`, tokenFile);
    await admin("revoke old");
    await together(3, () => db.increment("a/n"));
  });
  await db.lock("job", () => {}, { wait: 0 });
  for (const text of "0123") assert.equal((await changes.next()).value.entry.text, text);
  await assert.rejects(db.watch({ prefix: "b/" }).started, { code: "permission_denied" });
  await rm(tokenFile);
  await admin("revoke new");
  await assert.rejects(changes.next(), { code: "unauthenticated" });
  await assert.rejects(db.get("a/n"), { code: "unauthenticated" });
});

test("each write after a revocation is refused", async (t) => {
  const { cluster } = await setUp(t);
  await run(cluster, "auth init --out root.token");
  await run(cluster, "token create app --role writer --out app.token --token-file root.token");
  const db = await connect(cluster.endpoints, { tokenFile: `${cluster.folder}/app.token` });
  t.after(() => db.close());
  await db.put("a", "1");
  await run(cluster, "token revoke app --token-file root.token");
  for (const value of "234") await assert.rejects(db.put("a", value), { code: "unauthenticated" });
});

test("the environment is read only if no endpoints are given", async (t) => {
  const tokens = [];
  const address = await mockNode(t, ({ hello }) => void (hello && tokens.push(hello.token)));
  const variables = { QUORATE_ENDPOINTS: address, QUORATE_CA: "", QUORATE_TOKEN_FILE: "missing" };
  Object.assign(process.env, variables);
  t.after(() => Object.keys(variables).forEach((name) => delete process.env[name]));
  await assert.rejects(connect(undefined, { deadline: Infinity }), /missing cannot be read/);
  await (await connect(address)).close();
  await (await connect(undefined, { token: async () => "secret\n" })).close();
  assert.deepEqual(tokens, [null, "secret"]);
  await assert.rejects(connect(address, { ca: "" }), /name of a file/);
  assert.throws(() => addresses("::1:7101"), /\[host\]:port/);
});

test("each reconnect is logged, and a callback that throws stops nothing", async (t) => {
  const lines = [];
  const reported = t.mock.method(console, "error", () => {});
  const { cluster, db } = await setUp(t, { log: (line) => lines.push(line), onState: assert.fail });
  await cluster.kill(1);
  await eventually(() => lines.some((line) => line.includes("ECONNREFUSED")));
  await cluster.start(1);
  assert.equal(await db.increment("a"), 1);
  assert.ok(lines[1].startsWith(`reconnecting: ${cluster.endpoints}: `), lines[1]);
  assert.ok(reported.mock.callCount() >= 3);
  await db.close();
});
