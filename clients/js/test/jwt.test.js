// Logins by JWTs, whose file is replaced as a kubelet does it.

import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { generateKeyPairSync, sign } from "node:crypto";
import { once } from "node:events";
import { mkdtemp, rename, rm, symlink, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { dirname, join } from "node:path";
import { test } from "node:test";
import { promisify } from "node:util";

import { connect, Lost } from "../src/index.js";
import { setUp } from "./support.js";

const program = process.env.QUORATE_BINARY || "quorate";
const { publicKey, privateKey } = generateKeyPairSync("ec", { namedCurve: "P-256" });

function jwt(seconds) {
  const exp = Date.now() / 1000 + seconds;
  const more = "x".repeat(12_000);
  const parts = [{ alg: "ES256" }, { iss: "i", aud: "a", sub: "app", exp, more }];
  const text = parts.map((it) => Buffer.from(JSON.stringify(it)).toString("base64url")).join(".");
  const key = { key: privateKey, dsaEncoding: "ieee-p1363" };
  return `${text}.${sign("sha256", Buffer.from(text), key).toString("base64url")}`;
}

async function project(file, content) {
  const folder = await mkdtemp(join(dirname(file), "version-"));
  await writeFile(join(folder, "content"), content);
  await symlink(join(folder, "content"), join(folder, "link"));
  await rename(join(folder, "link"), file);
}

test("watches and locks go on only if the JWT is replaced", async (t) => {
  const folder = await mkdtemp(join(tmpdir(), "quorate-jwt-"));
  t.after(() => rm(folder, { recursive: true }));
  const [keys, tokenFile] = [join(folder, "keys"), join(folder, "token")];
  await project(keys, JSON.stringify({ keys: [publicKey.export({ format: "jwk" })] }));
  const config = `[jwt]\nkeys = "${keys}"\nissuer = "i"\naudience = "a"\nnames = ["*=*"]`;
  const { cluster } = await setUp(t, { config });
  for (const line of ["auth init --out root", "--token-file root token create app --role writer"]) {
    await promisify(execFile)(program, line.split(" "), { cwd: cluster.folder });
  }
  const token = jwt(10);
  await project(tokenFile, token);
  const settings = { deadline: 30_000, log: () => {} };
  const renewed = await connect(cluster.endpoints, { tokenFile, ...settings });
  const stale = await connect(cluster.endpoints, { token, ...settings });
  try {
    const [changes, staleChanges] = [renewed, stale].map((db) => db.watch({ key: "a" }));
    await Promise.all([changes.started, staleChanges.started]);
    const outlast = async (lock) => {
      await project(tokenFile, jwt(3600));
      await once(lock.signal, "abort");
    };
    const keep = async () => {
      await assert.rejects(stale.lock("lost", outlast, { ttl: 6000 }), Lost);
      await assert.rejects(staleChanges.next(), { code: "unauthenticated", message: /expired/ });
      await renewed.lock("lost", () => renewed.put("a", "1"));
    };
    await renewed.lock("kept", keep, { ttl: 6000 });
    assert.equal((await changes.next()).value.entry.text, "1");
  } finally {
    await Promise.all([renewed.close(), stale.close()]);
  }
});

test("a JWT in place of its file is not shown", async () => {
  const isHidden = (error) => /tokenFile/.test(error.message) && !error.message.includes("eyJ");
  await assert.rejects(connect("127.0.0.1:1", { tokenFile: jwt(1) }), isHidden);
});
