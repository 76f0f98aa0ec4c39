/**
 * Baseline that distributes the files with BitTorrent: builds a torrent, runs a minimal tracker and starts `aria2c` on
 * each host.
 */
import { createHash } from "node:crypto";
import { chmodSync, closeSync, mkdirSync, openSync, readdirSync, readFileSync, writeFileSync } from "node:fs";
import { createServer, type Server } from "node:http";
import { basename, dirname, join } from "node:path";
import { pause } from "../../support/rig/child-processes.ts";
import { prefixCommand } from "../harness/cluster.ts";
import { stopProcess, memoryMiBOf, processorSecondsOf, startBackground } from "../harness/process-usage.ts";
import { CLIENT_HOST, type DistributionTask, waitForPaths } from "./distribution-task.ts";
import { checkedPid } from "../../support/rig/process-ids.ts";

const PIECE_BYTES = 64 * 1024;
const TRACKER_PORT = 6969;
const PEER_PORT = 6881;
const PEER_DISCOVERY_MS = 3_000; // Time for the servers to discover each other before the client starts seeding.
const ANNOUNCE_INTERVAL_SECONDS = 1;

export async function distributeWithTorrent({ network, source, directory, servers }: DistributionTask) {
  mkdirSync(directory);
  const torrent = join(directory, "torrent");
  writeFileSync(torrent, buildTorrent(source, `http://${network.hub}:${TRACKER_PORT}/announce`));
  const tracker = await openTracker(network.hub);
  const log = openSync(join(directory, "log"), "a");
  const startPeer = (where: number | "client", into: string, extraArgs: readonly string[]) =>
    startBackground(
      prefixCommand(network.commandPrefix(where), [
        "aria2c",
        ...ARIA2_OPTIONS,
        `--dir=${into}`,
        ...extraArgs,
        torrent,
      ]),
      log,
      {
        HOME: directory,
      },
    );
  const completionFiles = servers.map((server) => join(directory, `complete-${server}`));
  const peers = servers.map((server, at) => {
    const hook = join(directory, `hook-${server}`);
    writeFileSync(hook, `#!/bin/sh\n: > '${completionFiles[at]}'\n`);
    chmodSync(hook, 0o755);
    return startPeer(server, join(directory, `server-${server}`), [`--on-bt-download-complete=${hook}`]);
  });
  try {
    await pause(PEER_DISCOVERY_MS);
    const begin = performance.now();
    const client = startPeer(CLIENT_HOST, dirname(source), ["--bt-seed-unverified=true"]);
    peers.push(client);
    const seconds = await waitForPaths(completionFiles, begin);
    const pid = checkedPid(client.pid);
    return { seconds, processorSeconds: processorSecondsOf(pid), peakMiB: memoryMiBOf(pid, "VmHWM") };
  } finally {
    await Promise.all(peers.map((each) => stopProcess(each)));
    tracker.close();
    closeSync(log);
  }
}

const ARIA2_OPTIONS = [
  "--no-conf",
  "--quiet",
  "--enable-dht=false",
  "--bt-enable-lpd=false",
  "--seed-ratio=0",
  "--file-allocation=none",
  `--bt-tracker-interval=${ANNOUNCE_INTERVAL_SECONDS}`,
  `--listen-port=${PEER_PORT}`,
];

/** Builds a bencoded torrent file, with a SHA-1 hash for each piece of the concatenated files. */
export function buildTorrent(source: string, announce: string): Buffer {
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
  return bencode({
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
function bencode(value: Bencodable): Buffer {
  if (typeof value === "number") return Buffer.from(`i${value}e`);
  if (typeof value === "string") return bencode(Buffer.from(value));
  if (Buffer.isBuffer(value)) return Buffer.concat([Buffer.from(`${value.length}:`), value]);
  const [typePrefix, parts] = Array.isArray(value)
    ? (["l", value.map(bencode)] as const)
    : (["d", Object.entries(value).flatMap(([key, field]) => [bencode(key), bencode(field)])] as const);
  return Buffer.concat([Buffer.from(typePrefix), ...parts, Buffer.from("e")]);
}

/** Starts a tracker that returns the addresses of all other peers that have announced themselves so far. */
async function openTracker(host: string): Promise<Server> {
  const peers = new Set<string>();
  const tracker = createServer((request, response) => {
    const peerAddress = request.socket.remoteAddress ?? "";
    peers.add(peerAddress);
    const others = [...peers].filter((address) => address !== peerAddress);
    const port = [PEER_PORT >> 8, PEER_PORT & 255];
    const compact = Buffer.from(others.flatMap((address) => [...address.split(".").map(Number), ...port]));
    response.end(bencode({ interval: ANNOUNCE_INTERVAL_SECONDS, peers: compact }));
  });
  await new Promise<void>((done) => tracker.listen(TRACKER_PORT, host, done));
  return tracker;
}
