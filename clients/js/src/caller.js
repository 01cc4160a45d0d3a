// Opens a session, and sends single requests. The nodes' web page loads only this part.

import { AddressBook } from "./address-book.js";
import { Connector } from "./connector.js";
import { checkNumbers, checkOptions } from "./errors.js";
import { Home } from "./home.js";
import { Route } from "./route.js";
import { Session } from "./session.js";
import { configure } from "./settings.js";
import { Tokens } from "./tokens.js";
import { asField, entryOrNull } from "./wire.js";

/**
 * @import { Settings } from "./settings.js"
 * @import { Dial } from "./socket.js"
 * @import { Consistency, Options } from "./store.js"
 * @import { Arguments, Data } from "./wire.js"
 */

export const CALL_OPTIONS = ["deadline", "signal"];
const GET_OPTIONS = [...CALL_OPTIONS, "consistency", "revision"];

/**
 * Checks the settings, and starts connecting in the background.
 * @param {string | Iterable<string> | undefined} endpoints
 * @param {Settings} settings
 */
export function openSession(endpoints, settings) {
  const checked = configure(endpoints, settings);
  const book = new AddressBook(checked.found, checked.learnMembers);
  const home = new Home(checked.cluster, book, checked.deadline, checked.warn);
  const route = new Route(book, (address) => home.isForeign(address));
  const tokens = new Tokens(checked.security, checked.warn);
  const connector = new Connector(checked.security, tokens, home, checked.found);
  const options = { ...checked, tokens };
  /** @param {AbortSignal} signal */
  const prepare = (signal) => connector.prepare(signal);
  /** @type {Dial} */
  const dialNode = async (address, signal) => (await prepare(signal))(address, signal);
  /** A sessionless connection with its own route, which starts at the session's node. */
  const openSecond = () => {
    const known = new AddressBook([...book.usable(), ...book.spare()], false);
    const second = new Route(known, (address) => home.isForeign(address));
    second.prefer(route.current);
    return new Session(second, prepare, { ...options, sessionless: true, onState() {}, log() {} });
  };
  return { ...checked, route, dialNode, openSecond, session: new Session(route, prepare, options) };
}

/** Each method checks and copies its arguments before it returns. */
export class Caller {
  #session;

  /** @param {{session: Session, deadline: number}} opened */
  constructor({ session, deadline }) {
    this.#session = session;
    /** The default deadline of each call, in milliseconds. */
    this.deadline = deadline;
  }

  get state() {
    return this.#session.state;
  }

  /** Ends the session with its calls. */
  close() {
    return this.#session.close();
  }

  /**
   * Sends any operation of docs/reference/protocol.md, and returns the `ok` of its answer.
   * @param {string} name
   * @param {Arguments} args
   * @param {Options} [options]
   */
  async call(name, args, options = {}) {
    checkOptions(options, CALL_OPTIONS);
    const { deadline = this.deadline, signal } = options;
    return await this.#session.call(name, args, deadline, signal);
  }

  /**
   * Reads a key, now or at an old revision. Returns null if it does not exist.
   *
   * With `consistency: "stale"`, the nearest node answers, even without a leader. The read still
   * sees every write that was acknowledged to this client: if the node lacks such a write, the read
   * waits or goes to the leader. A `sessionless` client waits only half a second, and does not wait
   * if the node knows no leader.
   * @param {Data} key
   * @param {Options & {consistency?: Consistency, revision?: number}} [options]
   */
  async get(key, options = {}) {
    checkOptions(options, GET_OPTIONS);
    checkNumbers(options, "revision");
    const { consistency, revision, deadline = this.deadline, signal } = options;
    const args = { key: asField(key), consistency, revision };
    const { entry } = await this.#session.call("get", args, deadline, signal);
    return entryOrNull(entry);
  }
}
