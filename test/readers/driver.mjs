// Reads a directory as the lines of stdin say, as driver.py does.
//   driver.mjs read PATH    open, then a name of a file, then close; each is answered by a line
//   driver.mjs watch PATH   a line with the file `a` for each version; each waits for a line of stdin before it ends
//   driver.mjs load PATH    a line with the number in the file `a` for each version, or "error"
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
    await next(); // "open"
    try {
      say(await readVersion(path, request));
    } catch (error) {
      say(error.code === "ERR_VERSION_GONE" ? "gone" : error.code);
    }
  }
