// What the tests share with the drivers, on every platform.

export async function collect(items) {
  const all = [];
  for await (const item of items) all.push(item);
  return all;
}

/** Runs `count` tasks at once, each with its index. */
export function together(count, task) {
  return Promise.all(Array.from({ length: count }, (_, index) => task(index)));
}
