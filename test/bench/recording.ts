/**
 * Measures the CPU overhead of the event recorder, which keeps a server's last few minutes. A real server records two
 * uploads with `--record`. This process then replays those events through the kernel, alternately with and without the
 * recorder, and compares the difference with the server's CPU time for the uploads.
 *
 *   npx tsx test/bench/recording.ts [ROUNDS]
 */
import { mkdirSync, readFileSync } from "node:fs";
import { join } from "node:path";
import { setImmediate as letOthersRun } from "node:timers/promises";
import { inflateRawSync } from "node:zlib";
import { createRecorder } from "../../adapters/daemon/recording/in-memory-recorder.ts";
import type { Machine } from "../../adapters/runtime/ports.ts";
import { createNode, type NodeState, step, wakeAt } from "../../kernel/server/dispatch/step.ts";
import {
  type RecordingItem,
  createRecordingReadState,
  readItems,
} from "../../kernel/server/recording/recording.ts";
import { parseRecording } from "../../sim/cli/commands/replay-recording.ts";
import { build } from "../support/ensure-built.ts";
import { BenchCluster } from "./harness/cluster.ts";
import { median } from "./results.ts";
import { makeLargeFile, makeSmallFiles } from "./harness/source-trees.ts";
import { createWorkDirectory } from "./harness/work-directory.ts";

const FILES = 10_000;
const LARGE_BYTES = 300 * 1024 * 1024;
const EVENTS_PER_BATCH = 200; // Yield after this many events, so that the recorder's compressed output is consumed.

const [rounds = 9] = process.argv.slice(2).map(Number);

/** Replays the recorded events and returns the CPU time used, in milliseconds. */
async function timeReplay(parts: readonly Uint8Array[], isRecorded: boolean): Promise<number> {
  const before = createRecordingReadState();
  let machine: Machine | null = null;
  let events = 0;
  let microseconds = 0;
  for (const part of parts) {
    const items: readonly RecordingItem[] = [...readItems(part, before)];
    const begin = process.cpuUsage();
    for (const item of items) {
      if (item.kind === "snapshot") machine ??= restoreMachine(item.node, item.now, isRecorded);
      if (item.kind !== "event") continue;
      machine?.step(item.event, item.now);
      if (++events % EVENTS_PER_BATCH === 0) await letOthersRun();
    }
    const { user, system } = process.cpuUsage(begin);
    microseconds += user + system;
  }
  return microseconds / 1_000;
}

function restoreMachine(
  snapshot: NodeState,
  now: Parameters<typeof createNode>[2],
  isRecorded: boolean,
): Machine {
  const node = { ...createNode(snapshot.config, "", now), ...snapshot };
  const machine: Machine = { step: (event, at) => step(node, event, at), wakeAt: () => wakeAt(node) };
  return isRecorded ? createRecorder({ machine, node, sink: null }).machine : machine;
}

await build();
const directory = createWorkDirectory("/tmp");
if (directory === null) throw new Error("/tmp: cannot create a directory there");
const file = join(directory, "run.recording");
mkdirSync(join(directory, "cluster"));
const cluster = await BenchCluster.open(join(directory, "cluster"), 1, {
  network: {
    addressOf: (server) => `127.0.0.${server}`,
    commandPrefix: (where) => (where === "client" ? [] : ["sh", "-c", `exec "$@" --record ${file}`, "sh"]),
  },
});
const uploads = {
  [`${FILES} files of 4 KiB`]: makeSmallFiles(join(directory, "small"), FILES),
  [`a file of ${LARGE_BYTES / 2 ** 20} MiB`]: makeLargeFile(join(directory, "large"), LARGE_BYTES),
};
let serverMs = 0;
for (const [at, source] of Object.values(uploads).entries())
  serverMs += ((await cluster.replace(source, `image-${at}`)).servers?.processorSeconds ?? 0) * 1_000;
await cluster.stop(1, "SIGTERM"); // SIGTERM makes the server flush the rest of its recording.

const parts = parseRecording(readFileSync(file)).parts.map((part) => inflateRawSync(part));
const differences: number[] = [];
await timeReplay(parts, true); // Warm up the JIT compiler.
for (let round = 0; round < rounds; round++) {
  const first = await timeReplay(parts, round % 2 === 0);
  const second = await timeReplay(parts, round % 2 === 1);
  differences.push(round % 2 === 0 ? first - second : second - first);
}
const ms = median(differences);
process.stdout.write(
  `${Object.keys(uploads).join(" and ")}: ${Math.round(serverMs)} ms of server CPU time, ` +
    `${ms.toFixed(0)} ms of it for the recording (${((100 * ms) / serverMs).toFixed(1)} %)\n`,
);
process.exit(0);
