// Mock nodes at different distances, whose faults a test can switch on.

import { once } from "node:events";

import { WebSocketServer } from "ws";

import { decode } from "../src/decode.js";
import { encode } from "../src/encode.js";

const FAR_MS = 300;

class Site {
  delayMs = FAR_MS;
  /** When it relays: "near", "unreachable" (only if the leader is), or "never". */
  relays = "unreachable";
  revision = 1;
  store = 0;
  isReachable = true;
  ignores = [];
  requests = [];

  constructor(id) {
    this.id = id;
  }

  count(name) {
    return this.requests.filter((other) => other === name).length;
  }

  async listen(t) {
    const verifyClient = ({ req }, accept) => {
      t.after(() => req.socket.destroy());
      if (this.isReachable) setTimeout(accept, this.delayMs, true);
    };
    const server = new WebSocketServer({ host: "127.0.0.1", port: 0, verifyClient });
    server.on("connection", (socket) => this.#handle(socket));
    await once(server, "listening");
    t.after(() => server.close());
    this.address = `127.0.0.1:${server.address().port}`;
  }

  #handle(socket) {
    let hello;
    socket.on("message", (data) => {
      for (const [id, op] of decode(data)) {
        const [name] = Object.keys(op);
        hello ??= op.hello;
        this.requests.push(name);
        if (!this.isReachable || this.ignores.includes(name)) continue;
        socket.send(encode([id, this.#answer(name, hello)]));
      }
    });
  }

  #serves(hello) {
    if (this.leader === this) return true;
    if (!this.leader || !hello.relay || this.relays === "never") return false;
    return this.relays === "near" || hello.unreachable === this.leader.id;
  }

  #answer(name, hello) {
    const leader = this.leader && { id: this.leader.id, address: this.leader.address };
    const session = hello.session ?? 7;
    const asksForRelay = hello.relay && this.relays !== "never";
    const needsLeader = name === "put" || (name === "hello" && (session || asksForRelay));
    if (needsLeader && !this.#serves(hello)) {
      const code = leader ? "not_leader" : "no_leader";
      const store = this.store || undefined;
      return { error: { code, message: "on purpose", leader, store } };
    }
    const ok = { node: this.id, role: this.#serves(hello) ? "leader" : "follower" };
    if (name === "hello") return { ok: { ...ok, session, limits: {}, leader, store: this.store } };
    return { ok: ["put", "get"].includes(name) ? { ...ok, revision: this.revision } : ok };
  }
}

/** Starts a far leader, a far follower, and a follower beside the client. */
export async function sites(t) {
  const nodes = { leader: new Site(1), far: new Site(2), near: new Site(3) };
  nodes.near.delayMs = 0;
  nodes.near.relays = "near";
  for (const node of Object.values(nodes)) {
    node.leader = nodes.leader;
    await node.listen(t);
  }
  return nodes;
}
