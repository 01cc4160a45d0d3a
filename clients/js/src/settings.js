// A client's settings, from the program and from the environment.

import { SetupError, checkOptions } from "./errors.js";
import { environment, readText } from "./platform.js";
import { addresses, withoutSecrets } from "./route.js";

/** @import { State } from "./session.js" */
/**
 * @typedef {object} Settings Files need Node.js, and are read again for each connection.
 * @property {string} [cluster] the cluster's name; by default, that of the first one reached
 * @property {string | (() => string | Promise<string>)} [token] for clusters that require one; a
 *   function is called again for each connection
 * @property {string} [tokenFile] a file with the token, which is also read every second
 * @property {boolean} [tls] encrypt connections, as addresses with `wss://` do
 * @property {string} [ca] a file with the cluster's CA; turns `tls` on
 * @property {string} [cert] a file with a client certificate; turns `tls` on
 * @property {string} [certKey] a file with its key; by default the same name, ending in `.key`
 * @property {number} [deadline] how long each call may take, in milliseconds; 10,000 by default
 * @property {boolean} [sessionless] use any node; a write whose answer is lost is `Unknown`
 * @property {boolean} [relay] use a follower always or never; by default, when that is faster
 * @property {boolean} [learnMembers] turn to the other members if all addresses fail; on by default
 * @property {(state: State) => void} [onState] called when `Client.state` changes
 * @property {(message: string) => void} [log] called with warnings, and for each reconnect; without
 *   it, `NODE_DEBUG=quorate` shows the reconnects
 */
/** @typedef {{ca?: string, cert?: string, key?: string}} Certificates The files' contents. */

const LOCAL_CLUSTER = "127.0.0.1:7101,127.0.0.1:7102,127.0.0.1:7103";
const FILES = /** @type {const} */ (["tokenFile", "ca", "cert", "certKey"]);
const NAMES = [
  ...FILES, "cluster", "token", "tls", "deadline", "sessionless", "relay", "learnMembers",
  "onState", "log",
];

/**
 * Checks the settings. Without endpoints, the environment fills in those that are missing.
 * @param {string | Iterable<string> | undefined} endpoints
 * @param {Settings} given
 */
export function configure(endpoints, given) {
  checkOptions(given, NAMES);
  const settings = endpoints === undefined ? withEnvironment(given) : given;
  const { found, encrypted } = addresses(endpoints === undefined ? defaultEndpoints() : endpoints);
  const log = guarded("log", settings.log ?? debugLog);
  return {
    found,
    cluster: settings.cluster,
    security: new Security(settings, encrypted, log),
    deadline: settings.deadline ?? 10_000,
    sessionless: settings.sessionless ?? false,
    relay: settings.relay ?? undefined,
    learnMembers: settings.learnMembers ?? true,
    onState: guarded("onState", settings.onState),
    log,
    warn: settings.log ? log : (/** @type {string} */ text) => console.warn(`quorate: ${text}`),
  };
}

function defaultEndpoints() {
  return environment("QUORATE_ENDPOINTS")?.split(/[\s,]+/) ?? LOCAL_CLUSTER;
}

/** @param {Settings} given */
function withEnvironment(given) {
  const settings = { ...given };
  settings.cluster ??= environment("QUORATE_CLUSTER");
  if (given.token === undefined) settings.tokenFile ??= environment("QUORATE_TOKEN_FILE");
  if (given.tls === false) return settings;
  settings.ca ??= environment("QUORATE_CA");
  if (given.cert === undefined) {
    settings.cert = environment("QUORATE_CERT");
    settings.certKey ??= environment("QUORATE_CERT_KEY");
  }
  return settings;
}

/** @param {string} message */
function debugLog(message) {
  if (/\bquorate\b/i.test(environment("NODE_DEBUG") ?? "")) console.error(`quorate: ${message}`);
}

/**
 * A mistake in a callback must not stop the client from reconnecting.
 * @template T
 * @param {string} name
 * @param {((value: T) => void) | undefined} callback
 * @returns {(value: T) => void}
 */
function guarded(name, callback) {
  if (callback && typeof callback !== "function") throw new TypeError(`${name} is not a function`);
  return (value) => {
    try {
      callback?.(value);
    } catch (error) {
      console.error(`quorate: ${name} threw`, error);
    }
  };
}

/** The token and the certificates, which may change while the program runs. */
export class Security {
  /** @type {Settings["token"]} */
  #token;
  /** Whether the token has been read since it was set. A file's token may always have changed. */
  hasReadToken = false;
  #files;
  #log;
  /** @type {Map<string, string | undefined>} The last usable contents of each file. */
  #contents = new Map();
  /** @type {Set<string>} The files that are unusable, which is logged once. */
  #unusable = new Set();

  /**
   * @param {Settings} settings
   * @param {boolean} encrypted whether an address asks for TLS
   * @param {(message: string) => void} log
   */
  constructor(settings, encrypted, log) {
    const { token, tokenFile, tls, ca, cert, certKey } = settings;
    for (const name of FILES) checkFileName(name, settings[name]);
    if (token !== undefined && tokenFile) {
      throw new TypeError("pass either `token` or `tokenFile`, not both");
    }
    if (certKey && !cert) throw new TypeError("`certKey` needs `cert`");
    if (tls === false && (ca || cert)) throw new TypeError("`ca` and `cert` need `tls`");
    this.encrypted = Boolean(encrypted || tls || ca || cert);
    this.#files = { tokenFile, ca, cert, key: certKey ?? cert?.replace(/(\.\w+)?$/, ".key") };
    this.#log = log;
    this.setToken(token);
  }

  /** @param {Settings["token"]} token */
  setToken(token) {
    if (!["undefined", "string", "function"].includes(typeof token)) {
      throw new TypeError(`a token must be text, not ${typeof token}`);
    }
    this.#token = token;
    this.hasReadToken = false;
  }

  async token() {
    this.hasReadToken = this.#token !== undefined || !this.#files.tokenFile;
    const source = this.#token ?? (await this.#read("tokenFile", this.#files.tokenFile));
    if (typeof source !== "function") return source?.trim();
    const token = await source();
    if (typeof token !== "string") throw new SetupError("the function `token` returned no text");
    return token.trim();
  }

  /** @returns {Promise<Certificates | undefined>} */
  async certificates() {
    const { ca, cert, key } = this.#files;
    if (!ca && !cert) return undefined;
    return {
      ca: await this.#read("ca", ca, "CERTIFICATE"),
      cert: await this.#read("cert", cert, "CERTIFICATE"),
      key: await this.#read("certKey", key, "PRIVATE KEY"),
    };
  }

  /**
   * Keeps the earlier contents of a file that is missing or empty while it is being replaced.
   * @param {string} name
   * @param {string | undefined} path
   * @param {string} [label]
   */
  async #read(name, path, label) {
    try {
      this.#contents.set(name, await read(name, path, label));
      this.#unusable.delete(name);
    } catch (error) {
      if (!this.#contents.has(name)) throw error;
      const { message } = /** @type {Error} */ (error);
      if (!this.#unusable.has(name)) this.#log(`${message}: using its earlier contents`);
      this.#unusable.add(name);
    }
    return this.#contents.get(name);
  }
}

/**
 * @param {string} name
 * @param {unknown} path
 */
function checkFileName(name, path) {
  if (path === undefined) return;
  // A later error would quote a key or a token that is given in place of its file.
  const isContent = /\n|-----BEGIN|qt_[0-9a-f]{16}|eyJ[\w-]*\.ey/;
  if (typeof path === "string" && path !== "" && !isContent.test(path)) return;
  throw new TypeError(`the setting ${name} must be the name of a file`);
}

/**
 * @param {string} name the setting
 * @param {string | undefined} path
 * @param {string} [label] the kind of PEM block that the file must have
 */
async function read(name, path, label) {
  if (path === undefined) return undefined;
  const file = `${name}: ${withoutSecrets(path)}`;
  const text = await readText(path).catch((error) => {
    throw new SetupError(`${file} cannot be read (${error.code ?? "files need Node.js"})`);
  });
  if (text.trim() === "") throw new SetupError(`${file} is empty`);
  if (label && !text.includes(`${label}-----`)) throw new SetupError(`${file} has no ${label}`);
  return text;
}
