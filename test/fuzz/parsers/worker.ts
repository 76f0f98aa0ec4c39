/**
 * Fuzzes one target in a worker thread, so that the main thread can detect and terminate an input that never returns.
 */
import { type MessagePort, parentPort, workerData } from "node:worker_threads";
import { createCoverage } from "./coverage.ts";
import { createFuzzer, type FuzzFinding, shrink } from "./engine.ts";
import { type FuzzProgress, SHARED_HEAD_BYTES, type FuzzWorkerData } from "./worker-messages.ts";
import { corpusOf, loadTarget } from "./target-registry.ts";

const BATCH_MS = 100; // Target interval between coverage queries.
const SHRINK_MS = 3_000;

async function main(data: FuzzWorkerData, port: MessagePort): Promise<void> {
  const head = new Int32Array(data.shared, 0, 2);
  const bytes = new Uint8Array(data.shared, SHARED_HEAD_BYTES);
  let files: readonly string[] = [];
  const coverage = createCoverage((url) => files.some((file) => url.includes(`/${file}`)));
  const target = await loadTarget(data.target);
  if (target === null) throw new Error(`no target ${data.target}`);
  ({ files } = target);
  coverage.recordNew(); // Registers all functions, including those that never run.
  const corpus = [...target.seeds(), ...corpusOf(target.name).map(({ input }) => input)];
  const fuzzer = createFuzzer(target, corpus, data.seed, coverage, (input) => {
    const length = Math.min(input.length, bytes.length);
    bytes.set(length === input.length ? input : input.subarray(0, length));
    head[1] = length;
    Atomics.add(head, 0, 1);
  });

  const cpu = process.cpuUsage();
  const until = performance.now() + data.seconds * 1_000;
  let lastReportAt = performance.now();
  let count = 100;
  const postProgress = (kind: FuzzProgress["kind"]): void => {
    const { user, system } = process.cpuUsage(cpu);
    port.postMessage({
      kind,
      executions: fuzzer.executions(),
      corpus: fuzzer.corpus.length,
      outcomes: fuzzer.outcomes.size,
      ...coverage.summary(),
      cpuSeconds: (user + system) / 1e6,
      reached: kind === "end" ? fuzzer.reached : [],
    } satisfies FuzzProgress);
  };
  while (performance.now() < until && fuzzer.executions() < data.executionsMax) {
    const start = performance.now();
    const finding = fuzzer.batch(Math.min(count, data.executionsMax - fuzzer.executions()));
    if (finding !== null) {
      postProgress("progress");
      port.postMessage(shrink(target, finding, SHRINK_MS) satisfies FuzzFinding);
      return;
    }
    const elapsedMs = performance.now() - start;
    count = Math.max(20, Math.min(20_000, Math.round((count * BATCH_MS) / Math.max(elapsedMs, 1))));
    if (performance.now() - lastReportAt < 1_000) continue;
    lastReportAt = performance.now();
    postProgress("progress");
  }
  postProgress("end");
}

if (parentPort === null) throw new Error("must run as a worker thread of main.ts");
await main(workerData as FuzzWorkerData, parentPort);
