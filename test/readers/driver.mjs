// Exposes the Node reader library to the tests through a line protocol on stdin and stdout. driver.py does the same for
// Python.
//   driver.mjs read PATH    reads "open", file names, then "close", and replies to each with one line
//   driver.mjs watch PATH   prints the file `a` of each new version, then waits for a line on stdin
//   driver.mjs load PATH    prints the number in the file `a` of each new version, or "error"
import { readFileSync } from "node:fs";
import { createInterface } from "node:readline";
import { readVersion, watchVersions } from "../../readers/ciruela-reader.js";

const [, , what, path] = process.argv;
const lines = createInterface(process.stdin)[Symbol.asyncIterator]();
const say = (text) => process.stdout.write(`${text}\n`);
const next = async () => {
  const { value, done } = await lines.next();
  if (done) process.exit();
  return value;
};

async function request(version) {
  say("opened");
  for (let line = await next(); line !== "close"; line = await next())
    say(readFileSync(`${version.path}/${line}`, "utf8"));
  return "closed";
}

if (what === "watch")
  watchVersions(path, async (version) => {
    say(readFileSync(`${version.path}/a`, "utf8"));
    await next();
  });
else if (what === "load")
  watchVersions(path, (version) => say(JSON.parse(readFileSync(`${version.path}/a`, "utf8"))), {
    onError: () => say("error"),
  });
else
  for (;;) {
    await next(); // Wait for the "open" command.
    try {
      say(await readVersion(path, request));
    } catch (error) {
      say(error.code === "ERR_VERSION_GONE" ? "gone" : error.code);
    }
  }
