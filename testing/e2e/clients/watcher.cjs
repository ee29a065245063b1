// Watches keys with npm's etcd3. README.md describes the arguments and the output.

const { Etcd3 } = require("etcd3");

const [hosts, username, ...keys] = process.argv.slice(2);
const client = new Etcd3({ hosts, auth: username ? { username, password: "pw" } : undefined });
for (const key of keys) {
  client.watch().key(key).watcher()
    .on("put", (kv) => console.log(`${key}=${kv.value}`))
    .on("disconnected", (error) => console.log(`${key} disconnected: ${error.message}`))
    .on("error", (error) => console.log(`${key} failed: ${error.message}`));
}
