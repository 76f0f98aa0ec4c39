// Exposes the Node reader library to the tests through a line protocol on stdin and stdout. driver.py does the same for
// Python.
//   driver.mjs read PATH    reads "open", file names, then "close", and replies to each with one line
//   driver.mjs watch PATH   prints the file `a` of each new version, then waits for a line on stdin
//   driver.mjs load PATH    prints the number in the file `a` of each new version, or "error"
import { readFileSync } from "node:fs";
import { createInterface } from "node:readline";
import { readVersion, watchVersions } from "../../../readers/ciruela-reader.js";

const [, , mode, path] = process.argv;
const lines = createInterface(process.stdin)[Symbol.asyncIterator]();
const reply = (text) => process.stdout.write(`${text}\n`);
const readLine = async () => {
  const { value, done } = await lines.next();
  if (done) process.exit();
  return value;
};

async function request(version) {
  reply("opened");
  for (let line = await readLine(); line !== "close"; line = await readLine())
    reply(readFileSync(`${version.path}/${line}`, "utf8"));
  return "closed";
}

if (mode === "watch")
  watchVersions(path, async (version) => {
    reply(readFileSync(`${version.path}/a`, "utf8"));
    await readLine();
  });
else if (mode === "load")
  watchVersions(path, (version) => reply(JSON.parse(readFileSync(`${version.path}/a`, "utf8"))), {
    onError: () => reply("error"),
  });
else
  for (;;) {
    await readLine(); // Wait for the "open" command.
    try {
      reply(await readVersion(path, request));
    } catch (error) {
      reply(error.code === "ERR_VERSION_GONE" ? "gone" : error.code);
    }
  }
