// Refuses extra arguments, which JavaScript would drop without a word.

/**
 * @param {string} name
 * @param {ArrayLike<unknown>} args
 * @param {number} most
 */
export function checkCount(name, args, most) {
  for (let index = most; index < args.length; index += 1) {
    if (args[index] === undefined) continue;
    throw new TypeError(`${name} takes at most ${most} argument${most === 1 ? "" : "s"}`);
  }
}

/**
 * Makes every method of a class refuse more arguments than it has parameters.
 * @param {{name: string, prototype: any}} kind
 * @param {Record<string, number>} [counts] for methods with default values, which `length` omits
 */
export function refuseExtraArguments({ name: kindName, prototype }, counts = {}) {
  for (const name of Object.getOwnPropertyNames(prototype)) {
    const method = Object.getOwnPropertyDescriptor(prototype, name)?.value;
    if (name === "constructor" || typeof method !== "function") continue;
    const most = counts[name] ?? method.length;
    const isAsync = method[Symbol.toStringTag] === "AsyncFunction";
    prototype[name] = function (/** @type {unknown[]} */ ...args) {
      try {
        if (args.length > most) checkCount(`${kindName}.${name}`, args, most);
      } catch (error) {
        if (isAsync) return Promise.reject(error);
        throw error;
      }
      return method.apply(this, args);
    };
  }
}
