// Load generator for the Node reader library; load.py is the Python equivalent. It reads a directory 1,000 times a
// second, prints `told N` when it is notified of version N, and prints its statistics as JSON on SIGTERM.
import { readFileSync } from "node:fs";
import { setTimeout } from "node:timers/promises";
import { readVersion, watchVersions } from "../../../readers/ciruela-reader.js";

const REQUESTS_PER_SECOND = 1_000;
const CONCURRENCY_MAX = 50;
const [, , path] = process.argv;
const stats = { requests: 0, versions: new Set(), mixed: 0, failed: [] };
let running = 0;

watchVersions(path, (version) => {
  process.stdout.write(`told ${readFileSync(`${version.path}/version`, "utf8")}\n`);
});

/** Reads three files with a pause after the first, during which the version may be replaced. */
async function request(sequence) {
  running += 1;
  try {
    await readVersion(path, async (version) => {
      const text = (name) => readFileSync(`${version.path}/${name}`, "utf8");
      const first = text("version");
      await setTimeout(sequence % 10);
      const others = [text(`only-in-${first}`), text(`pages/${sequence % 10}`)];
      if (others.some((each) => each !== first)) stats.mixed += 1;
      stats.versions.add(first);
    });
  } catch (error) {
    stats.failed.push(String(error));
  }
  running -= 1;
}

process.once("SIGTERM", () => {
  const { versions, failed, ...counts } = stats;
  const seconds = Math.round((performance.now() - startedAt) / 1_000);
  const all = {
    ...counts,
    versions: versions.size,
    failed: failed.length,
    seconds,
    example: failed[0] ?? null,
  };
  process.stdout.write(`${JSON.stringify(all)}\n`, () => process.exit());
});

const startedAt = performance.now();
for (;;) {
  const due = ((performance.now() - startedAt) / 1_000) * REQUESTS_PER_SECOND;
  while (stats.requests < due && running < CONCURRENCY_MAX) void request(stats.requests++);
  await setTimeout(1);
}
