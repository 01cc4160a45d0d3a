// Repeats one call in each of several tasks, and prints the calls a second. A failed call ends the program.
// usage: node node_load.mjs quorate-client|etcd3 ADDRESS put|get TASKS SECONDS

const [library, address, operation, tasks, seconds] = process.argv.slice(2);
const VALUE = "v".repeat(256);
// Node.js compiles the hot code meanwhile.
const WARM_UP_SECONDS = seconds / 2;

async function open() {
  const module = await import(library);
  if (library === "etcd3") {
    const db = new module.Etcd3({ hosts: address });
    return { db, put: () => db.put("key").value(VALUE).exec(), read: () => db.get("key").buffer() };
  }
  const db = await module.connect(address);
  return { db, put: () => db.put("key", VALUE), read: () => db.get("key") };
}

async function rateOf(call, length) {
  const began = performance.now();
  let completed = 0;
  const repeat = async () => {
    for (; performance.now() - began < length * 1000; completed++) await call();
  };
  await Promise.all(Array.from({ length: Number(tasks) }, repeat));
  return (completed * 1000) / (performance.now() - began);
}

const { db, put, read } = await open();
const get = async () => {
  if ((await read()) === null) throw new Error("the key is missing");
};
const call = operation === "put" ? put : get;
await put();
await rateOf(call, WARM_UP_SECONDS);
console.log(await rateOf(call, Number(seconds)));
await db.close();
