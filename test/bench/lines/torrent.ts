/**
 * Baseline that distributes the files with BitTorrent: builds a torrent, runs a minimal tracker and starts `aria2c` on
 * each host.
 */
import { createHash } from "node:crypto";
import { chmodSync, closeSync, mkdirSync, openSync, readdirSync, readFileSync, writeFileSync } from "node:fs";
import { createServer, type Server } from "node:http";
import { basename, dirname, join } from "node:path";
import { pause } from "../../rig/process.ts";
import { commandOf } from "../cluster.ts";
import { end, memoryMiBOf, processorSecondsOf, start } from "../process.ts";
import { CLIENT, type Spread, untilThere } from "./spread.ts";

const PIECE_BYTES = 64 * 1024;
const TRACKER_PORT = 6969;
const PEER_PORT = 6881;
const MEET_MS = 3_000; // Time for the servers to discover each other before the client starts seeding.
const ASK_SECONDS = 1;

export async function spreadByTorrent({ network: lines, source, directory: folder, servers }: Spread) {
  mkdirSync(folder);
  const torrent = join(folder, "torrent");
  writeFileSync(torrent, torrentOf(source, `http://${lines.hub}:${TRACKER_PORT}/announce`));
  const tracker = await openTracker(lines.hub);
  const log = openSync(join(folder, "log"), "a");
  const startPeer = (where: number | "client", into: string, more: readonly string[]) =>
    start(commandOf(lines.commandPrefix(where), ["aria2c", ...OPTIONS, `--dir=${into}`, ...more, torrent]), log, {
      HOME: folder,
    });
  const ends = servers.map((server) => join(folder, `complete-${server}`));
  const peers = servers.map((server, at) => {
    const hook = join(folder, `hook-${server}`);
    writeFileSync(hook, `#!/bin/sh\n: > '${ends[at]}'\n`);
    chmodSync(hook, 0o755);
    return startPeer(server, join(folder, `server-${server}`), [`--on-bt-download-complete=${hook}`]);
  });
  try {
    await pause(MEET_MS);
    const begin = performance.now();
    const client = startPeer(CLIENT, dirname(source), ["--bt-seed-unverified=true"]);
    peers.push(client);
    const seconds = await untilThere(ends, begin);
    const pid = client.pid ?? 0;
    return { seconds, processorSeconds: processorSecondsOf(pid), peakMiB: memoryMiBOf(pid, "VmHWM") };
  } finally {
    await Promise.all(peers.map((each) => end(each)));
    tracker.close();
    closeSync(log);
  }
}

const OPTIONS = [
  "--no-conf",
  "--quiet",
  "--enable-dht=false",
  "--bt-enable-lpd=false",
  "--seed-ratio=0",
  "--file-allocation=none",
  `--bt-tracker-interval=${ASK_SECONDS}`,
  `--listen-port=${PEER_PORT}`,
];

/** Builds a bencoded torrent file, with a SHA-1 hash for each piece of the concatenated files. */
export function torrentOf(source: string, announce: string): Buffer {
  const files = readdirSync(source).toSorted();
  const contents = files.map((file) => readFileSync(join(source, file)));
  const all = Buffer.concat(contents);
  const pieces: Buffer[] = [];
  for (let at = 0; at < all.length; at += PIECE_BYTES)
    pieces.push(
      createHash("sha1")
        .update(all.subarray(at, at + PIECE_BYTES))
        .digest(),
    );
  return bencoded({
    announce,
    info: {
      files: files.map((file, at) => ({ length: contents[at]?.length ?? 0, path: [file] })),
      name: basename(source),
      "piece length": PIECE_BYTES,
      pieces: Buffer.concat(pieces),
    },
  });
}

type Bencodable = string | number | Buffer | readonly Bencodable[] | { readonly [key: string]: Bencodable };

/** Bencodes a value. Bencoding requires sorted dictionary keys, so callers must list them in byte order. */
function bencoded(value: Bencodable): Buffer {
  if (typeof value === "number") return Buffer.from(`i${value}e`);
  if (typeof value === "string") return bencoded(Buffer.from(value));
  if (Buffer.isBuffer(value)) return Buffer.concat([Buffer.from(`${value.length}:`), value]);
  const [mark, parts] = Array.isArray(value)
    ? (["l", value.map(bencoded)] as const)
    : (["d", Object.entries(value).flatMap(([key, member]) => [bencoded(key), bencoded(member)])] as const);
  return Buffer.concat([Buffer.from(mark), ...parts, Buffer.from("e")]);
}

/** Starts a tracker that returns the addresses of all other peers that have announced themselves so far. */
async function openTracker(host: string): Promise<Server> {
  const peers = new Set<string>();
  const tracker = createServer((request, answer) => {
    const own = request.socket.remoteAddress ?? "";
    peers.add(own);
    const others = [...peers].filter((address) => address !== own);
    const port = [PEER_PORT >> 8, PEER_PORT & 255];
    const compact = Buffer.from(others.flatMap((address) => [...address.split(".").map(Number), ...port]));
    answer.end(bencoded({ interval: ASK_SECONDS, peers: compact }));
  });
  await new Promise<void>((done) => tracker.listen(TRACKER_PORT, host, done));
  return tracker;
}
