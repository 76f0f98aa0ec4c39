/**
 * Drives one chaos run: a fault-free warm-up, then scheduled faults under continuous uploads, then a final phase in
 * which all servers must converge.
 */
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { randomBelow, keyedPrng, sample } from "../../../kernel/core/base/prng.ts";
import { closeTestbed, createTestbed, type ChaosTestbed } from "./testbed.ts";
import type { ChaosDiskSnapshot } from "./disk-checker.ts";
import type { InjectedViolation } from "./options.ts";
import { type ChaosFault, planFaults, SERVERS } from "./fault-schedule.ts";
import { injectViolation } from "./inject-violation.ts";
import { SERVER_MEMORY_MAX_MIB, type ChaosSummary, describeInsufficientLoad } from "./report.ts";
import type { ChaosServer } from "./server.ts";
import { injectChaosFault } from "./fault-injector.ts";
import { PATHS } from "./upload-workload.ts";
import { pause } from "../../support/rig/child-processes.ts";

const MINUTE_MS = 60_000;
const UPLOAD_EVERY_MS = 1_500;
const SNAPSHOT_INTERVAL_MS = MINUTE_MS;
const WARM_UP_MS = MINUTE_MS;
const SNAPSHOTS_MIN = 3;
const CONVERGENCE_TIMEOUT_MS = 180_000;
const CONVERGENCE_POLL_MS = 3_000;

export async function runChaos(
  {
    minutes,
    seed,
    plant,
  }: { readonly minutes: number; readonly seed: number; readonly plant: InjectedViolation | null },
  log: (text: string) => void,
): Promise<ChaosSummary> {
  const directory = mkdtempSync(join(tmpdir(), "ciruela-chaos-"));
  const violations: string[] = [];
  const reportViolation = (violation: string): void => {
    violations.push(violation);
    log(`WRONG: ${violation}`);
  };
  const testbed = await createTestbed(directory, seed, reportViolation, log);
  const { servers, checker, uploads } = testbed;
  const totalMs = minutes * MINUTE_MS;
  const warmUpMs = Math.min(WARM_UP_MS, totalMs / SNAPSHOTS_MIN);
  const faults = planFaults(seed, warmUpMs, totalMs);
  const start = Date.now();
  let snapshots = 0;
  const checkServer = async (server: ChaosServer, before?: () => void): Promise<ChaosDiskSnapshot> => {
    const snapshot = await server.snapshot(before);
    snapshots += 1;
    for (const violation of checker.check(snapshot)) reportViolation(violation);
    return snapshot;
  };
  const checkAllServers = async (): Promise<readonly ChaosDiskSnapshot[]> => {
    const out: ChaosDiskSnapshot[] = [];
    for (const each of servers) out.push(await checkServer(each));
    return out;
  };

  const uploading = setInterval(() => uploads.startRandomUploads(), UPLOAD_EVERY_MS);
  const runningFaults = faults.map((fault) =>
    runFault(testbed, fault, start, log).catch((error: unknown) =>
      reportViolation(
        `${fault.kind} could not be injected: ${error instanceof Error ? error.message : String(error)}`,
      ),
    ),
  );
  const every = Math.min(SNAPSHOT_INTERVAL_MS, totalMs / SNAPSHOTS_MIN);
  const victim = randomBelow(keyedPrng(seed, "plant"), servers.length);
  for (let nth = 1; nth * every <= totalMs; nth++) {
    await pause(Math.max(0, start + nth * every - Date.now()));
    const isMiddle = nth === Math.ceil(totalMs / every / 2);
    for (const [at, each] of servers.entries()) {
      const shouldInject = plant !== null && isMiddle && at === victim;
      await checkServer(each, shouldInject ? () => injectViolation(each.images, plant, uploads) : undefined);
    }
    log(`minute ${((Date.now() - start) / MINUTE_MS).toFixed(1)}: ${JSON.stringify(checker.uploadCounts())}`);
  }
  clearInterval(uploading);
  await Promise.all(runningFaults);
  while (uploads.running > 0) await pause(100);
  const figures = checker.uploadCounts();
  const faultsEndedAt = Date.now();
  await waitForConvergence(testbed, checkAllServers, reportViolation);
  const settledMs = Date.now() - faultsEndedAt;
  await checkFinalUploads(testbed, checkAllServers, reportViolation, seed);
  const mebibytes = servers.map((each) => each.mebibytes);
  if (Math.max(...mebibytes) > SERVER_MEMORY_MAX_MIB)
    reportViolation(`a server had ${Math.max(...mebibytes)} MiB`);
  const perMinute = countPerMinute(uploads.startTimes, start, totalMs);
  const before = Math.floor(
    (uploads.confirmedTimes.filter((at) => at < start + warmUpMs).length * MINUTE_MS) / warmUpMs,
  );
  await closeTestbed(testbed);
  if (violations.length === 0) rmSync(directory, { recursive: true });
  else log(`kept: ${directory}`);
  const attacks = testbed.attacks.counts();
  return {
    seed,
    minutes,
    faults,
    attacks,
    figures,
    before,
    perMinute,
    looks: snapshots,
    settledMs,
    mebibytes,
    wrong: violations,
    inconclusive: describeInsufficientLoad(before, perMinute),
  };
}

/**
 * Injects one fault at its scheduled time and reverts it after its duration. Faults on the same server run in sequence.
 */
async function runFault(
  testbed: ChaosTestbed,
  fault: ChaosFault,
  start: number,
  log: (text: string) => void,
): Promise<void> {
  await pause(Math.max(0, start + fault.atMs - Date.now()));
  const serverNumber = "server" in fault ? fault.server : 0;
  const last = serverNumber === 0 ? undefined : testbed.busy.get(serverNumber);
  const completion = (async (): Promise<void> => {
    await last;
    log(`${((Date.now() - start) / 1_000).toFixed(1)} s: ${JSON.stringify(fault)}`);
    const revert = await injectChaosFault(testbed, fault);
    await pause(fault.forMs);
    await revert();
  })();
  if (serverNumber !== 0) testbed.busy.set(serverNumber, completion);
  await completion;
}

async function waitForConvergence(
  { checker }: ChaosTestbed,
  checkAllServers: () => Promise<readonly ChaosDiskSnapshot[]>,
  reportViolation: (violation: string) => void,
): Promise<readonly ChaosDiskSnapshot[]> {
  const deadline = Date.now() + CONVERGENCE_TIMEOUT_MS;
  for (;;) {
    const snapshots = await checkAllServers();
    const divergence = checker.findDivergence(snapshots);
    if (divergence.length === 0) {
      for (const violation of checker.findStaleVersions(snapshots)) reportViolation(violation);
      return snapshots;
    }
    if (Date.now() > deadline) {
      for (const violation of divergence)
        reportViolation(`not converged after ${CONVERGENCE_TIMEOUT_MS / 1_000} s: ${violation}`);
      return snapshots;
    }
    await pause(CONVERGENCE_POLL_MS);
  }
}

/** Checks that the cluster still works after all faults: a final upload to each path must reach every server. */
async function checkFinalUploads(
  testbed: ChaosTestbed,
  checkAllServers: () => Promise<readonly ChaosDiskSnapshot[]>,
  reportViolation: (violation: string) => void,
  seed: number,
): Promise<void> {
  const prng = keyedPrng(seed, "last");
  const images = new Map<string, string>();
  for (const path of PATHS) {
    // `--confirm all` would never succeed, because the peer lists include an attacker that confirms nothing.
    const confirm = String(SERVERS.length);
    const { status, image } = await testbed.uploads.upload(path, sample(prng, SERVERS, 1), confirm);
    if (status !== 0) reportViolation(`${path}: the last upload exited with status ${status}`);
    images.set(path, image);
  }
  for (const { server, seen } of await waitForConvergence(testbed, checkAllServers, reportViolation)) {
    const other = PATHS.filter((path) => seen.paths[path]?.tree !== images.get(path));
    if (other.length > 0)
      reportViolation(`server ${server} does not have the last upload of ${other.join(" ")}`);
  }
}

function countPerMinute(times: readonly number[], start: number, totalMs: number): readonly number[] {
  return Array.from({ length: Math.floor(totalMs / MINUTE_MS) }, (_, minute) => {
    const from = start + minute * MINUTE_MS;
    return times.filter((at) => at >= from && at < from + MINUTE_MS).length;
  });
}
