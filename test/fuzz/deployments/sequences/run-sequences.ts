/** Schedules command sequences on real servers. A few run commands at a time, while others wait for their periods to end. */
import { mkdirSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import {
  type CommandSequence,
  drawSequences,
  scriptOfSequence,
  SEQUENCE_SERVERS_MAX,
} from "../../../../sim/scenarios/fast-check/command-sequences.ts";
import { pause } from "../../../support/rig/child-processes.ts";
import { createLoopbackNetwork } from "../../../support/rig/test-network.ts";
import { summariseOutput } from "./command-line.ts";
import { PeriodOverrun, ProcessDriver, type TranscriptEntry } from "./process-driver.ts";
import { SequenceCluster } from "./sequence-cluster.ts";
import { printSequence } from "./sequence-text.ts";

const CLUSTERS_MAX = 16;
const ACTIVE_CLUSTERS_MAX = 3;
const BASE_PERIOD_MS = 15_000;
const PERIOD_PER_OPERATION_MS = 4_000;
const PERIOD_GROWTH = 2;
/** A sequence that never waits gets this period at once. */
const PERIOD_MS_MAX = 900_000;

type SequenceOptions = {
  /** A built checkout, whose programs are tested. */
  readonly checkout: string;
  /** A directory that receives the logs and the complete transcript of each sequence. */
  readonly logs: string | null;
  /** Abandons the remaining sequences. */
  readonly signal: AbortSignal;
  log(line: string): void;
};
type Worker = SequenceOptions & { readonly index: number; readonly active: Semaphore };

/** Draws the fewest sequences that have this many operations in total. */
export function drawSequencesFor(seed: number, operations: number): readonly CommandSequence[] {
  let missing = operations;
  return drawSequences(seed, operations).filter((sequence) => {
    const isNeeded = missing > 0;
    missing -= sequence.operations.length;
    return isNeeded;
  });
}

/** Returns a report for each sequence that fails. */
export async function runSequences(
  sequences: readonly CommandSequence[],
  options: SequenceOptions,
): Promise<readonly string[]> {
  const [queue, active] = [sequences.entries(), new Semaphore(ACTIVE_CLUSTERS_MAX)];
  const failures: string[] = [];
  async function work(index: number): Promise<void> {
    for (const [at, sequence] of queue) {
      await active.acquire();
      try {
        if (options.signal.aborted) return;
        const failure = await runToVerdict({ ...options, index, active }, sequence, at + 1);
        if (failure !== null) failures.push(failure);
      } finally {
        active.release();
      }
    }
  }
  await Promise.all(Array.from({ length: CLUSTERS_MAX }, (_, index) => work(index)));
  return failures;
}

/** Repeats a sequence until its period is long enough. Returns the report of a failure, or null. */
async function runToVerdict(
  worker: Worker,
  sequence: CommandSequence,
  number: number,
): Promise<string | null> {
  const { signal, active, logs } = worker;
  const [name, startedAt] = [`sequence ${number} (${printSequence(sequence)})`, performance.now()];
  async function sleep(ms: number): Promise<void> {
    active.release();
    await pause(ms, undefined, { signal }).finally(() => active.acquire());
  }
  for (let periodMs = initialPeriodOf(sequence); ; periodMs *= PERIOD_GROWTH) {
    const cluster = await createCluster(worker, sequence);
    const driver = new ProcessDriver(cluster, sequence, { periodMs, signal, sleep });
    try {
      await driver.run();
      worker.log(`${name}: ${((performance.now() - startedAt) / 1_000).toFixed(1)} s`);
      return null;
    } catch (error) {
      if (signal.aborted) return null;
      const message = `${name}: ${(error as Error).message.trimEnd()}`;
      const canRepeat = error instanceof PeriodOverrun && periodMs < PERIOD_MS_MAX;
      worker.log(canRepeat ? `${message}; repeating with a longer one` : `${name}: failed`);
      if (!canRepeat) return formatFailure(message, sequence, driver.transcript);
    } finally {
      try {
        if (logs !== null) saveLogs(join(logs, `sequence-${number}`), cluster, driver.transcript);
      } finally {
        await cluster.close();
      }
    }
  }
}

function initialPeriodOf({ operations, needsApproval }: CommandSequence): number {
  const waits = operations.some(({ command, options }) => command === "wait" || options.includes("expires"));
  // A deployment that needs an approval runs twice.
  const runs = operations.length * (needsApproval ? 2 : 1);
  return waits ? BASE_PERIOD_MS + runs * PERIOD_PER_OPERATION_MS : PERIOD_MS_MAX;
}

async function createCluster(
  { index, checkout }: Worker,
  sequence: CommandSequence,
): Promise<SequenceCluster> {
  const network = await createLoopbackNetwork("127.0.76");
  // Two clusters can get the same port, so each worker has its own addresses.
  const addressOf = (server: number): string =>
    network.addressOf(index * (SEQUENCE_SERVERS_MAX + 1) + server);
  return new SequenceCluster({ ...network, addressOf }, checkout, sequence);
}

function formatFailure(
  message: string,
  sequence: CommandSequence,
  transcript: readonly TranscriptEntry[],
): string {
  const steps = transcript.map(({ text, client }) =>
    client === null
      ? text
      : `${text}\n            [${client.end() ?? "running"}] ${summariseOutput(client.log())}`,
  );
  return [
    ...steps,
    `Script for the simulator:\n${scriptOfSequence(sequence).trimEnd().replaceAll(/^/gm, "  ")}`,
    `Replay: npm run deployments -- --replay '${printSequence(sequence)}'`,
    message,
  ].join("\n");
}

function saveLogs(directory: string, cluster: SequenceCluster, transcript: readonly TranscriptEntry[]): void {
  mkdirSync(directory, { recursive: true });
  writeFileSync(
    join(directory, "commands.log"),
    transcript.map(({ text, client }) => `${text}\n${client?.log() ?? ""}`).join(""),
  );
  for (const server of cluster.servers)
    writeFileSync(join(directory, `server-${server}.log`), cluster.logOf(server));
}

/** Wakes the latest waiter first, so that a sequence whose period has ended continues before the queued ones start. */
class Semaphore {
  readonly #waiting: (() => void)[] = [];
  #free: number;

  constructor(count: number) {
    this.#free = count;
  }

  async acquire(): Promise<void> {
    if (this.#free > 0) this.#free -= 1;
    else await new Promise<void>((resolve) => this.#waiting.push(resolve));
  }

  release(): void {
    const next = this.#waiting.pop();
    if (next === undefined) this.#free += 1;
    else next();
  }
}
