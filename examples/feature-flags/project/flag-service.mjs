// Serves the flags from memory on a machine that is not a server. `PUT /NAME` switches a flag on, and `DELETE /NAME`
// switches it off. Each instance sees the changes of the others, and keeps its last flags during an outage.
// The service has no authentication, so it listens only on loopback.
import { createServer } from "node:http";
import { setTimeout } from "node:timers/promises";
import { connect } from "ciruela";

const cluster = await connect({ project: "ciruela.yaml", onWarning: console.warn });
const load = () => cluster.read("/flags/current", "flags.json");
let flags = await load();

createServer(({ method, url }, response) => {
  if (method !== "PUT" && method !== "DELETE") {
    response.end(flags);
    return;
  }
  const change = (old) => JSON.stringify({ ...JSON.parse(old), [url.slice(1)]: method === "PUT" });
  cluster.update("/flags/current", "flags.json", change, { timeoutMs: 30_000 }).then(
    () => response.writeHead(204).end(),
    (error) => response.writeHead(503).end(error.message),
  );
}).listen(8080, "127.0.0.1");

for (;;) {
  try {
    for await (const _ of cluster.watch("/flags/current")) flags = await load();
  } catch (error) {
    console.warn(error.message);
    await setTimeout(1000);
  }
}
