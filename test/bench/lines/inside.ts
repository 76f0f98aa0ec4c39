/**
 * Runs one round of the rate-limited network benchmark (`rows/lines.ts`). It runs in its own PID, mount and network
 * namespaces, so that Linux cleans up everything when it exits.
 *
 *   inside.ts SOURCE DIRECTORY RESULT [CHECKOUT]
 */
import { execFileSync } from "node:child_process";
import { mkdirSync, readdirSync, rmSync, statSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { pause } from "../../rig/process.ts";
import { Cluster } from "../cluster.ts";
import { has, run, type Used } from "../process.ts";
import { BEFORE, type Cost, OURS } from "../row.ts";
import { expectSame, makeLargeFile, settle } from "../tree.ts";
import { LINE_BITS_PER_SECOND, openLines } from "./network.ts";
import { spreadByRsync } from "./rsync.ts";
import { type Spread, untilThere } from "./spread.ts";
import { spreadByTorrent } from "./torrent.ts";

const SERVERS = [1, 2, 3, 4, 5, 6, 7, 8];
const URGENT_BYTES = 100_000;
const NAMESPACES = "/run/netns"; // The directory in which `ip netns` registers named network namespaces.

/** One tool's cost, plus the bytes that the client sent and retransmitted. */
export type Measured = Cost & { readonly clientBytes: number; readonly resentBytes: number };
export type Result = {
  readonly hasDelay: boolean;
  readonly tools: Readonly<Record<string, Measured>>;
  /** Seconds for a small upload to reach all servers while a large upload is running, keyed by Ciruela checkout. */
  readonly urgentSeconds: Readonly<Record<string, number>>;
};

const [source = "", folder = "", result = "", other] = process.argv.slice(2);
mkdirSync(NAMESPACES, { recursive: true });
execFileSync("mount", ["-t", "tmpfs", "lines", NAMESPACES]);
mkdirSync(folder, { recursive: true });
const lines = openLines(SERVERS.length);
const tools: Record<string, Measured> = {};
const urgentSeconds: Record<string, number> = {};

async function measure(name: string, spread: (own: Spread) => Promise<Used | Cost>): Promise<void> {
  const own = join(folder, name.replaceAll(" ", "-"));
  await settle(source);
  const [before, resent] = [lines.clientSent(), lines.clientResent()];
  const used = await spread({ network: lines, source, directory: own, servers: SERVERS });
  const clientBytes = lines.clientSent() - before;
  const resentBytes = lines.clientResent() - resent;
  const synced = "durableSeconds" in used ? 0 : (await run(["sync", "-f", own])).seconds;
  tools[name] = { durableSeconds: used.seconds + synced, servers: null, ...used, clientBytes, resentBytes };
}

async function measureOurs(name: string, checkout: string | null): Promise<void> {
  const cluster = await Cluster.open(join(folder, "ours"), SERVERS.length, { network: lines, checkout });
  const imagesOf = (image: string) => SERVERS.map((server) => cluster.imageOf(server, image));
  const upload = async (from: string, image: string): Promise<Cost> => {
    const [seconds, cost] = await Promise.all([
      untilThere(imagesOf(image), performance.now()),
      cluster.replace(from, image),
    ]);
    return { ...cost, seconds };
  };
  try {
    await measure(name, () => upload(source, "current"));
    for (const image of imagesOf("current")) await expectSame(source, image);
    const bytes = readdirSync(source).reduce((sum, file) => sum + statSync(join(source, file)).size, 0) / 2;
    const large = makeLargeFile(cluster.path("large"), bytes, 1);
    const small = makeLargeFile(cluster.path("small"), URGENT_BYTES, 2);
    const halfMs = (bytes * 8_000) / LINE_BITS_PER_SECOND / 2;
    const [urgent] = await Promise.all([
      pause(halfMs).then(() => upload(small, "urgent")),
      upload(large, "large"),
    ]);
    urgentSeconds[name] = urgent.seconds;
  } finally {
    await cluster.close();
    rmSync(join(folder, "ours"), { recursive: true });
  }
}

await measureOurs(OURS, null);
if (other !== undefined) await measureOurs(BEFORE, other);
if (has("aria2c")) await measure("aria2c", spreadByTorrent);
if (has("rsync")) await measure("8 x rsync -a", spreadByRsync);
writeFileSync(result, JSON.stringify({ hasDelay: lines.hasDelay, tools, urgentSeconds } satisfies Result));
process.exit(0);
