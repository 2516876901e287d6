// count.mjs LIBRARY ...: like count.py, with ioredis or node-redis.
import { setTimeout } from "node:timers/promises";
import IORedis from "ioredis";
import { createCluster, createSentinel } from "redis";

const [library, mode, password, ...ports] = process.argv.slice(2);
const nodes = ports.map((port) => ({ host: "127.0.0.1", port: Number(port) }));
const create = {
  "ioredis sentinel": () => new IORedis({ sentinels: nodes, name: "mymaster", password, sentinelPassword: password }),
  "ioredis cluster": () => new IORedis.Cluster(nodes, { redisOptions: { password }, slotsRefreshTimeout: 20000 }),
  "node-redis sentinel": () => createSentinel({
    name: "mymaster", sentinelRootNodes: nodes, nodeClientOptions: { password }, sentinelClientOptions: { password } }),
  "node-redis cluster": () => createCluster({ rootNodes: nodes.map((socket) => ({ socket })), defaults: { password } }),
};
const client = create[`${library} ${mode}`]().on("error", (error) => console.error(error.message));
if (library === "node-redis") {
  await client.connect();
}
for (let number = 0; ; number = (number + 1) % 8) {
  await client.incr(library + number).then((value) => console.log(library + number + " " + value), console.error);
  await setTimeout(20);
}
