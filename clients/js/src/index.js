/// <reference lib="esnext.disposable" preserve="true" />
// Quorate's client for Node.js and browsers.

export { Client, connect } from "./client.js";
export { Election } from "./election.js";
export { Compacted, Lost, NotExecuted, QuorateError, Unknown } from "./errors.js";
export { Lease } from "./lease.js";
export { Lock } from "./lock.js";
export { Queue } from "./queue.js";
export { Registration } from "./registration.js";
export { Taken } from "./taken.js";
export { Txn } from "./txn.js";
export { View } from "./view.js";
export { Entry } from "./wire.js";

/** @typedef {import("./wire.js").Arguments} Arguments */
/** @typedef {import("./tracer.js").CallTrace} CallTrace */
/** @typedef {import("./watch.js").Change} Change */
/** @typedef {import("./watch.js").Changes} Changes */
/** @typedef {import("./txn.js").Committed} Committed */
/** @typedef {import("./store.js").Consistency} Consistency */
/** @typedef {import("./wire.js").Data} Data */
/** @typedef {import("./txn.js").DeletedKeys} DeletedKeys */
/** @typedef {import("./queue.js").ItemState} ItemState */
/** @typedef {import("./wire.js").Keys} Keys */
/** @typedef {import("./queue.js").ListedItem} ListedItem */
/** @typedef {import("./list.js").Listing} Listing */
/** @typedef {import("./lock.js").LockOptions} LockOptions */
/** @typedef {import("./store.js").Options} Options */
/** @typedef {import("./store.js").PutOptions} PutOptions */
/** @typedef {import("./queue.js").Queued} Queued */
/** @typedef {import("./queue.js").QueueOptions} QueueOptions */
/** @typedef {import("./registration.js").RegisterOptions} RegisterOptions */
/** @typedef {import("./results.js").Result} Result */
/** @typedef {import("./settings.js").Settings} Settings */
/** @typedef {import("./session.js").State} State */
