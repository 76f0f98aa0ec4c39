/** Runs interop rows concurrently, each on its own addresses, and records their outcomes. */
import { firstRelease } from "./first-release.ts";
import { withFirst } from "./options.ts";
import { loopback, namespacePlace } from "../../rig/place.ts";
import type { Plant, Row } from "./row.ts";
import { roleOf } from "./role.ts";
import { Scene } from "./scene.ts";
import type { Commands } from "./template.ts";
import { Wrong } from "./wrong.ts";

export type Outcome =
  /** The row passed. If it needed a retry, `firstTry` is the failure of the first attempt. */
  | { readonly kind: "green"; readonly firstTry?: string }
  /** The row failed. `logs` is empty if no process was started. */
  | { readonly kind: "red"; readonly why: string; readonly logs: string }
  | { readonly kind: "skipped"; readonly why: string };
export type Result = { readonly row: Row; readonly outcome: Outcome; readonly seconds: number };

export type RunOptions = {
  readonly commands: Commands;
  readonly plant: boolean;
  readonly netns: boolean;
  readonly mixed: boolean;
  readonly jobs: number;
};

const ROW_MS = 240_000; // Row timeout. The auto-clean rows wait for two passes, ten seconds apart, on every server.
const LOG_LINES = 30;

const live = new Set<Scene>();

/** Stops all running rows, and deletes their directories and network namespaces. */
export async function stopAll(): Promise<void> {
  await Promise.all([...live].map((scene) => scene.close()));
}

/**
 * Returns the reason why a row must be skipped, such as a feature that an external command does not have, or null if it
 * can run.
 */
export function skipReason(row: Row, commands: Commands): string | null {
  const lacking = (row.needs ?? []).filter(({ role }) => commands[role].foreign && takesPart(row, role));
  if (lacking.length > 0)
    return lacking.map(({ role, feature }) => `the foreign ${role} has no ${feature}`).join("; ");
  const usesKey = commands.client.words.join(" ").includes("{key}");
  return usesKey && row.id.startsWith("key-") ? "the client's command names {key} itself" : null;
}

function takesPart(row: Row, role: string): boolean {
  return role === "client" || Array.from(row.cluster).some((letter) => roleOf(letter) === role);
}

/**
 * Runs rows concurrently. A failed row is retried alone at the end, because a busy machine can cause missed deadlines.
 * @param told called with each result as soon as it is final
 */
export async function runRows(
  rows: readonly Row[],
  options: RunOptions,
  told: (result: Result) => void,
): Promise<readonly Result[]> {
  const results: Result[] = [];
  const queue = rows.map((row, at) => ({ row, number: at + 1 }));
  const again: { readonly row: Row; readonly number: number; readonly why: string }[] = [];
  const finish = (row: Row, outcome: Outcome, began: number): void => {
    const result = { row, outcome, seconds: (performance.now() - began) / 1_000 };
    results.push(result);
    told(result);
  };
  const work = async (): Promise<void> => {
    for (let next = queue.shift(); next !== undefined; next = queue.shift()) {
      const { row, number } = next;
      const began = performance.now();
      const why = skipReason(row, options.commands);
      const outcome: Outcome = why === null ? await runRow(row, number, options) : { kind: "skipped", why };
      if (outcome.kind === "red" && !options.plant) again.push({ row, number, why: outcome.why });
      else finish(row, outcome, began);
    }
  };
  await Promise.all(Array.from({ length: options.jobs }, work));
  for (const { row, number, why } of again) {
    const began = performance.now();
    const outcome = await runRow(row, number, options);
    finish(row, outcome.kind === "green" ? { kind: "green", firstTry: why } : outcome, began);
  }
  return results;
}

async function runRow(row: Row, number: number, options: RunOptions): Promise<Outcome> {
  const { netns } = options;
  const { cluster } = row;
  let { commands } = options;
  if (row.first === true) {
    const built = await firstRelease();
    if (!built.ok) return { kind: "skipped", why: built.why };
    commands = withFirst(commands, built.programs);
  }
  const place = netns
    ? namespacePlace(number, cluster.length)
    : await loopback(`127.${64 + (process.pid % 128)}.${number}`);
  const plant = options.plant ? row.plant : null;
  const scene = new Scene({ commands, place, cluster, plant, mixed: options.mixed });
  live.add(scene);
  let timer: NodeJS.Timeout | undefined;
  const late = new Promise<never>((_, fail) => {
    timer = setTimeout(() => fail(new Wrong(`the row does not end in ${ROW_MS / 1_000} s`)), ROW_MS);
  });
  try {
    await Promise.race([row.run(scene).then(() => scene.assertAlive()), late]);
    if (plant === null) return { kind: "green" };
    return red(scene, scene.faultInjected ? `stays green although ${plant.what}` : `never comes to ${plant.at}`);
  } catch (error) {
    if (!(error instanceof Wrong)) return red(scene, `a bug of the suite: ${describe(error)}`);
    return plant === null ? red(scene, error.message) : judgePlant(scene, plant, error.message);
  } finally {
    clearTimeout(timer);
    await scene.close();
    live.delete(scene);
  }
}

/** Under `--plant`, a row passes if its fault was injected and caused the expected failure message. */
function judgePlant(scene: Scene, plant: Plant, why: string): Outcome {
  if (!scene.faultInjected) return red(scene, `fails before ${plant.what}: ${why}`);
  if (!plant.expectedError.test(why)) return red(scene, `${plant.what}, and the judge says another thing: ${why}`);
  return { kind: "green" };
}

function red(scene: Scene, why: string): Outcome {
  return { kind: "red", why, logs: scene.logTails(LOG_LINES) };
}

function describe(error: unknown): string {
  return error instanceof Error ? (error.stack ?? error.message) : String(error);
}
