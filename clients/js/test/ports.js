// Loaded with `--import` when test files run at once. `startCluster` listens on port 0 and releases
// the port for its node, so another file could take it. Here it gets ports below the ephemeral
// range instead. A process reserves a block of them by binding UDP to its first port.

import assert from "node:assert/strict";
import { createSocket } from "node:dgram";
import { once } from "node:events";
import { createServer, Server } from "node:net";

const BLOCK = 32;
const PORTS_PER_FILE = 128;

const listens = (socket) => once(socket, "listening").then(() => true, () => false);

const ports = [];
for (let first = 24_016; ports.length < PORTS_PER_FILE; first += BLOCK) {
  if (!(await listens(createSocket("udp4").bind(first, "127.0.0.1").unref()))) continue;
  for (let port = first; port < first + BLOCK; port++) {
    const probe = createServer().listen(port, "127.0.0.1");
    if (await listens(probe)) ports.push(port);
    await once(probe.close(), "close");
  }
}

const { listen } = Server.prototype;
Server.prototype.listen = function (port, ...rest) {
  // An HTTP server keeps the port that it gets.
  if (port !== 0 || this.constructor !== Server) return listen.call(this, port, ...rest);
  assert.ok(ports.length > 0, "this file needs more than PORTS_PER_FILE ports");
  return listen.call(this, ports.pop(), ...rest);
};
