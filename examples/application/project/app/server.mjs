import { readFile } from "node:fs/promises";
import { createServer } from "node:http";

const RELEASE = 1;

createServer(async (_, response) => {
  // The file is read for each request, but always comes from the same version as this code.
  const page = await readFile(new URL("page.txt", import.meta.url), "utf8");
  response.end(`Code of release ${RELEASE}, ${page}`);
}).listen(Number(process.env.PORT ?? 8000), process.env.HOST ?? "127.0.0.1");
