/**
 * Benchmarks adding a package to a Debian repository. It uploads a large repository to three servers, then
 * twice uses `ciruela patch` to add a package and update the index files. A TCP relay in front of the first server
 * counts the bytes transferred.
 *
 *   npx tsx test/bench/debian.ts [PACKAGES] [MEAN_BYTES]
 */
import { createHash, randomFillSync } from "node:crypto";
import { existsSync, mkdirSync, readFileSync, statSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { build } from "../support/ensure-built.ts";
import { pause, until } from "../support/rig/child-processes.ts";
import { parseJsonResult, ClusterRig } from "../support/rig/cluster-rig.ts";
import { openCountingRelay } from "./harness/byte-counting-relay.ts";

const [packages = 50_000, meanBytes = 24_000] = process.argv.slice(2).map(Number);
const PACKAGES_FILE = "dists/stable/main/binary-amd64/Packages";
const SERVERS = [1, 2, 3];
const UPDATE_INTERVAL_MS = 3_000; // One second longer than the servers keep a replaced tree.
const printLine = (text: string): void => void process.stdout.write(`${text}\n`);

/** Returns an exponentially distributed package size: as in a real archive, most are small and a few are very large. */
function sizeOf(at: number): number {
  const uniform = ((at * 2_654_435_761) % 4_294_967_296) / 4_294_967_296;
  return Math.max(600, Math.round(-Math.log(1 - uniform) * meanBytes));
}

const bytes = Buffer.alloc(64 * meanBytes);
function addPackage(directory: string, name: string, size: number): string {
  const content = randomFillSync(bytes.subarray(0, Math.min(size, bytes.length)));
  const path = `pool/main/${name[0]}/${name}/${name}_1.0_amd64.deb`;
  mkdirSync(join(directory, path, ".."), { recursive: true });
  writeFileSync(join(directory, path), content);
  const digest = createHash("sha256").update(content).digest("hex");
  return `Package: ${name}\nVersion: 1.0\nFilename: ${path}\nSize: ${content.length}\nSHA256: ${digest}\n\n`;
}

function addRelease(directory: string, list: string): void {
  mkdirSync(join(directory, PACKAGES_FILE, ".."), { recursive: true });
  writeFileSync(join(directory, PACKAGES_FILE), list);
  const digest = createHash("sha256").update(list).digest("hex");
  writeFileSync(
    join(directory, "dists/stable/Release"),
    `Suite: stable\nSHA256:\n ${digest} ${PACKAGES_FILE}\n`,
  );
}

await build();
const rig = await ClusterRig.create("127.0.31");
const relay = await openCountingRelay(rig.addressOf(9), rig.port, rig.addressOf(1));
try {
  const source = rig.path("repository");
  let list = "";
  let total = 0;
  for (let at = 0; at < packages; at++) {
    const size = sizeOf(at);
    total += size;
    list += addPackage(source, `${String.fromCharCode(97 + (at % 26))}package-${at}`, size);
  }
  addRelease(source, list);
  total += list.length;
  printLine(`repository: ${packages} packages, ${total} bytes, Packages ${list.length} bytes`);
  for (const each of SERVERS) rig.configure(each, SERVERS);
  await Promise.all(SERVERS.map((each) => rig.start(each, "--keep-replaced", "2s")));
  const from = performance.now();
  const sent = await rig.sync("--replace", `${source}:/site/debian`, rig.addressOf(1));
  if (sent.status !== 0) throw new Error(sent.stderr);
  printLine(`first sync to three servers on this machine: ${Math.round(performance.now() - from)} ms`);

  for (const name of ["new-package", "next-package"]) {
    await pause(UPDATE_INTERVAL_MS);
    const update = rig.path(name);
    list += addPackage(update, name, meanBytes * 4);
    addRelease(update, list);
    await patch(update, `pool/main/n/${name}/${name}_1.0_amd64.deb`, total);
  }
} finally {
  relay.close();
  await rig.close();
}

async function patch(update: string, deb: string, total: number): Promise<void> {
  const before = { ...relay.counted };
  const start = performance.now();
  const puts = ["pool", "dists"].flatMap((each) => ["--put", `${join(update, each)}:/${each}`]);
  const args = rig.signed("patch", "-d", "/site/debian", "--json", ...puts, rig.addressOf(9));
  const result = await rig.client(args, { XDG_CACHE_HOME: rig.path("caches") });
  if (result.status !== 0) throw new Error(result.stdout);
  const at = (server: number, file: string): string => join(rig.rootOf(server), "debian", file);
  await until("all servers have the image", () => SERVERS.every((each) => existsSync(at(each, deb))));
  const ms = Math.round(performance.now() - start);
  const isCorrect = SERVERS.every((each) =>
    [deb, PACKAGES_FILE].every((file) =>
      readFileSync(at(each, file)).equals(readFileSync(join(update, file))),
    ),
  );
  const put = [deb, PACKAGES_FILE].reduce((sum, file) => sum + statSync(join(update, file)).size, 0);
  const [sent, received] = [relay.counted.sent - before.sent, relay.counted.received - before.received];
  printLine(
    `patch: ${ms} ms until all three servers have it (${isCorrect ? "correct" : "WRONG"}); put ${put} bytes`,
  );
  printLine(
    `blocks sent ${Number(parseJsonResult(result)["bytes"])} bytes; over the wire sent ${sent}, received ${received} bytes`,
  );
  printLine(
    `overhead beyond the package: ${sent + received - statSync(join(update, deb)).size} bytes, of ${total} in the repository`,
  );
  if (!isCorrect) process.exitCode = 1;
}
