/** Runs interop rows concurrently, each on its own addresses, and records their outcomes. */
import { firstRelease, lastRelease } from "./harness/build-old-release.ts";
import { withRelease } from "./options.ts";
import { createLoopbackNetwork, createNamespaceNetwork } from "../../support/rig/test-network.ts";
import type { RowFault, InteropRow } from "./harness/row.ts";
import { roleOf } from "./harness/roles.ts";
import { InteropHarness } from "./harness/interop-harness.ts";
import type { RoleCommands } from "./harness/command-template.ts";
import { RowFailure } from "./harness/assertions.ts";

export type RowOutcome =
  /** The row passed. If it needed a retry, `firstTry` is the failure of the first attempt. */
  | { readonly kind: "green"; readonly firstTry?: string }
  /** The row failed. `logs` is empty if no process was started. */
  | { readonly kind: "red"; readonly why: string; readonly logs: string }
  | { readonly kind: "skipped"; readonly why: string };
export type RowResult = { readonly row: InteropRow; readonly outcome: RowOutcome; readonly seconds: number };

export type InteropRunOptions = {
  readonly commands: RoleCommands;
  readonly plant: boolean;
  readonly netns: boolean;
  readonly mixed: boolean;
  readonly jobs: number;
};

const ROW_TIMEOUT_MS = 240_000; // Row timeout. The auto-clean rows wait for two passes, ten seconds apart, on every server.
const LOG_LINES = 30;

const activeHarnesses = new Set<InteropHarness>();

/** Stops all running rows, and deletes their directories and network namespaces. */
export async function stopAllRows(): Promise<void> {
  await Promise.all([...activeHarnesses].map((harness) => harness.close()));
}

/**
 * Returns the reason why a row must be skipped, such as a feature that an external command does not have, or null if it
 * can run.
 */
export function skipReason(row: InteropRow, commands: RoleCommands): string | null {
  const missing = (row.needs ?? []).filter(({ role }) => commands[role].foreign && usesRole(row, role));
  if (missing.length > 0)
    return missing.map(({ role, feature }) => `the external ${role} does not support: ${feature}`).join("; ");
  const usesKey = commands.client.words.join(" ").includes("{key}");
  return usesKey && row.id.startsWith("key-") ? "the client command already uses {key}" : null;
}

function usesRole(row: InteropRow, role: string): boolean {
  return role === "client" || Array.from(row.cluster).some((letter) => roleOf(letter) === role);
}

/**
 * Runs rows concurrently. A failed row is retried alone at the end, because a busy machine can cause missed deadlines.
 * @param onResult called with each result as soon as it is final
 */
export async function runRows(
  rows: readonly InteropRow[],
  options: InteropRunOptions,
  onResult: (result: RowResult) => void,
): Promise<readonly RowResult[]> {
  const results: RowResult[] = [];
  const queue = rows.map((row, at) => ({ row, number: at + 1 }));
  const retries: { readonly row: InteropRow; readonly number: number; readonly why: string }[] = [];
  const finish = (row: InteropRow, outcome: RowOutcome, startedAt: number): void => {
    const result = { row, outcome, seconds: (performance.now() - startedAt) / 1_000 };
    results.push(result);
    onResult(result);
  };
  const work = async (): Promise<void> => {
    for (let next = queue.shift(); next !== undefined; next = queue.shift()) {
      const { row, number } = next;
      const startedAt = performance.now();
      const why = skipReason(row, options.commands);
      const outcome: RowOutcome =
        why === null ? await runRow(row, number, options) : { kind: "skipped", why };
      if (outcome.kind === "red" && !options.plant) retries.push({ row, number, why: outcome.why });
      else finish(row, outcome, startedAt);
    }
  };
  await Promise.all(Array.from({ length: options.jobs }, work));
  for (const { row, number, why } of retries) {
    const startedAt = performance.now();
    const outcome = await runRow(row, number, options);
    finish(row, outcome.kind === "green" ? { kind: "green", firstTry: why } : outcome, startedAt);
  }
  return results;
}

async function runRow(row: InteropRow, number: number, options: InteropRunOptions): Promise<RowOutcome> {
  const { netns } = options;
  const { cluster } = row;
  let { commands } = options;
  for (const release of ["first", "last"] as const) {
    if (row[release] !== true) continue;
    const built = await (release === "first" ? firstRelease() : lastRelease());
    if (!built.ok) return { kind: "skipped", why: built.why };
    commands = withRelease(commands, release, built.programs);
  }
  const network = netns
    ? createNamespaceNetwork(number, cluster.length)
    : await createLoopbackNetwork(`127.${64 + (process.pid % 128)}.${number}`);
  const plant = options.plant ? row.plant : null;
  const harness = new InteropHarness({ commands, place: network, cluster, plant, mixed: options.mixed });
  activeHarnesses.add(harness);
  let timer: NodeJS.Timeout | undefined;
  const timeout = new Promise<never>((_, fail) => {
    timer = setTimeout(
      () => fail(new RowFailure(`the row did not finish within ${ROW_TIMEOUT_MS / 1_000} s`)),
      ROW_TIMEOUT_MS,
    );
  });
  try {
    await Promise.race([row.run(harness).then(() => harness.assertAlive()), timeout]);
    if (plant === null) return { kind: "green" };
    return failedOutcome(
      harness,
      harness.faultInjected ? `still passes although ${plant.what}` : `never reaches ${plant.at}`,
    );
  } catch (error) {
    if (!(error instanceof RowFailure))
      return failedOutcome(harness, `a bug in the suite: ${describe(error)}`);
    return plant === null
      ? failedOutcome(harness, error.message)
      : checkInjectedFault(harness, plant, error.message);
  } finally {
    clearTimeout(timer);
    await harness.close();
    activeHarnesses.delete(harness);
  }
}

/** Under `--plant`, a row passes if its fault was injected and caused the expected failure message. */
function checkInjectedFault(harness: InteropHarness, plant: RowFault, why: string): RowOutcome {
  if (!harness.faultInjected) return failedOutcome(harness, `fails before ${plant.what}: ${why}`);
  if (!plant.expectedError.test(why))
    return failedOutcome(harness, `${plant.what}, but a different check failed: ${why}`);
  return { kind: "green" };
}

function failedOutcome(harness: InteropHarness, why: string): RowOutcome {
  return { kind: "red", why, logs: harness.logTails(LOG_LINES) };
}

function describe(error: unknown): string {
  return error instanceof Error ? (error.stack ?? error.message) : String(error);
}
