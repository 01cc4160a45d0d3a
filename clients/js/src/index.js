/// <reference lib="esnext.disposable" preserve="true" />
// Quorate's client for Node.js and browsers.

export { Client, connect } from "./client.js";
export { Compacted, Lost, NotExecuted, QuorateError, Unknown } from "./errors.js";
export { Lease } from "./lease.js";
export { Lock } from "./lock.js";
export { Txn } from "./txn.js";
export { Entry } from "./wire.js";

/** @typedef {import("./wire.js").Arguments} Arguments */
/** @typedef {import("./watch.js").Change} Change */
/** @typedef {import("./txn.js").Committed} Committed */
/** @typedef {import("./client.js").Consistency} Consistency */
/** @typedef {import("./wire.js").Data} Data */
/** @typedef {import("./wire.js").Keys} Keys */
/** @typedef {import("./list.js").Listing} Listing */
/** @typedef {import("./lock.js").LockOptions} LockOptions */
/** @typedef {import("./client.js").Options} Options */
/** @typedef {import("./client.js").Settings} Settings */
/** @typedef {import("./session.js").State} State */
