// A web application that keeps the flags in memory, and reloads them for each new version.
import { readFileSync } from "node:fs";
import { createServer } from "node:http";
import { watchVersions } from "ciruela/reader";

let flags = {}; // Every flag is off until the first deployment.
watchVersions("/srv/ciruela/flags/current", (version) => {
  flags = JSON.parse(readFileSync(`${version.path}/flags.json`, "utf8"));
});

createServer((_request, response) => {
  response.end(`Node.js shows the ${flags["new-checkout"] ? "new" : "old"} checkout\n`);
}).listen(Number(process.env.PORT ?? 8000), process.env.HOST ?? "127.0.0.1");
