// npm's etcd3, on Node's HTTP/2. README.md describes the arguments and the output.

const { readFileSync } = require("node:fs");
const { createInterface } = require("node:readline");
const { Etcd3 } = require("etcd3");

const TTL_SECONDS = 10;

/**
 * @param {string[]} args
 * @returns {Promise<void>}
 */
async function main([name, endpoints, caFile]) {
  /** @type {import("etcd3").IOptions} */
  const options = { hosts: endpoints.split(",") };
  if (caFile) {
    options.credentials = { rootCertificate: readFileSync(caFile) };
    options.grpcOptions = { "grpc.ssl_target_name_override": "localhost" };
  }
  const client = new Etcd3(options);
  await client.lock(`/locks/${name}`).ttl(TTL_SECONDS).acquire();
  console.log("locked");
  for await (const key of createInterface({ input: process.stdin })) {
    client.put(key).value("").exec().then(
      () => console.log(`${key} ok`),
      (/** @type {Error} */ error) => console.log(`${key} ${error.message}`),
    );
  }
  client.close();
}

main(process.argv.slice(2));
