/**
 * The scenarios into which the power-cut and fault tests inject failures: an upload, a replace, a removal and several
 * kinds of start-up recovery.
 */
import { existsSync } from "node:fs";
import { join } from "node:path";
import { until } from "../../../support/rig/child-processes.ts";
import type { CrashFixture, InitialDisk } from "./fixture.ts";
import { databaseFileInode, waitForIdleDisk, waitForRewrite } from "../disk-inspection.ts";
import type { TracedServer } from "../strace/traced-server.ts";
import { SCENARIO_NAMES } from "./names.ts";

export type CrashScenario = {
  readonly name: (typeof SCENARIO_NAMES)[number];
  readonly start: InitialDisk;
  /** The virtual path that the scenario affects. */
  readonly path: "/site/new" | "/site/current";
  /** "start" if the scenario tests the server's start-up, or "listening" if it begins after start-up. */
  readonly from: "start" | "listening";
  readonly yaml: string;
  /** Runs the scenario until the disk is idle or the server exits, and returns the client's reports. */
  readonly act: ScenarioAction;
  /** Repeats the client's upload after a failure. Null if the scenario has no client. */
  readonly retry: ScenarioAction | null;
};
type ScenarioAction = (
  fixture: CrashFixture,
  server: TracedServer,
  root: string,
) => Promise<readonly string[]>;

const UPLOAD_TIMEOUT_MS = 120_000;
/** Auto-clean needs two passes ten seconds apart, and a failed operation backs off for 30 seconds. */
const DELETION_TIMEOUT_MS = 45_000;
const STATE_FILE = "db/signatures/site/current.state";
const UPLOAD_RECORD_FILE = "db/signatures/site/current.new.state";
/** Base directory settings that make auto-clean remove all but the newest image. */
export const AUTO_CLEAN_YAML =
  "auto-clean: true\nkeep-min-directories: 1\nkeep-max-directories: 1\nkeep-recent: 1s\n";

/**
 * Defines a scenario in which a starting server must recover the given disk. It is complete once the file `pendingFile` is
 * gone.
 */
const startupScenario = (
  name: CrashScenario["name"],
  start: InitialDisk,
  pendingFile: string,
  retry: ScenarioAction | null,
): CrashScenario => ({
  name,
  start,
  path: "/site/current",
  from: "start",
  yaml: "",
  async act(_, server, root) {
    const countersInode = databaseFileInode(root, "transfer");
    await waitForDeletion(server, root, pendingFile);
    if (name === "start_upload")
      await waitForRewrite(root, "transfer", countersInode, () => server.hasEnded());
    return [];
  },
  retry,
});

const append: ScenarioAction = (fixture, server, root) =>
  uploadAndWait(fixture, server, root, ["--append", `${fixture.tree("young")}:/site/new`]);
const replace: ScenarioAction = (fixture, server, root) =>
  uploadAndWait(fixture, server, root, ["--replace", `${fixture.tree("young")}:/site/current`]);

export const CRASH_SCENARIOS: readonly CrashScenario[] = [
  {
    name: "upload",
    start: "base",
    path: "/site/new",
    from: "listening",
    yaml: "",
    act: append,
    retry: append,
  },
  {
    name: "replace",
    start: "base",
    path: "/site/current",
    from: "listening",
    yaml: "",
    act: replace,
    retry: replace,
  },
  {
    name: "removal",
    start: "base",
    path: "/site/current",
    from: "listening",
    yaml: AUTO_CLEAN_YAML,
    async act(_, server, root) {
      await waitForDeletion(server, root, STATE_FILE);
      return [];
    },
    retry: null,
  },
  startupScenario("start", "base", UPLOAD_RECORD_FILE, null),
  startupScenario("start_old", "old_layout", UPLOAD_RECORD_FILE, null),
  // Data whose sync failed is discarded, so this scenario may need a client to upload the blocks again.
  startupScenario("start_upload", "half_uploaded", UPLOAD_RECORD_FILE, replace),
  startupScenario("start_replace", "half_replaced", UPLOAD_RECORD_FILE, replace),
  startupScenario("start_removal", "half_removed", STATE_FILE, null),
];

/** Returns the scenario that the variable `SCENARIO` names, or all of them. */
export function selectScenarios(): readonly CrashScenario[] {
  const wanted = process.env["SCENARIO"];
  const found = CRASH_SCENARIOS.filter(({ name }) => wanted === undefined || name === wanted);
  if (found.length === 0) throw new Error(`SCENARIO must be one of ${SCENARIO_NAMES.join(", ")}`);
  return found;
}

/** Returns how many runs of a scenario overlap. Runs mostly wait, and a removal waits for two passes of auto-clean. */
export function concurrencyOf({ name }: CrashScenario): number {
  return name === "removal" ? 24 : 12;
}

async function waitForDeletion(server: TracedServer, root: string, file: string): Promise<void> {
  const end = performance.now() + DELETION_TIMEOUT_MS;
  const isFinished = (): boolean =>
    server.hasEnded() || !existsSync(join(root, file)) || performance.now() > end;
  await until("its end", isFinished, DELETION_TIMEOUT_MS * 2);
  await waitForIdleDisk(root, () => server.hasEnded());
}

/** Runs an upload until the client or the server exits and the disk is idle. Returns the client's reports. */
export async function uploadAndWait(
  fixture: CrashFixture,
  server: TracedServer,
  root: string,
  uploadArgs: readonly string[],
): Promise<readonly string[]> {
  const countersInode = databaseFileInode(root, "transfer");
  const { child, reports } = server.upload(fixture.keyFile, uploadArgs);
  const isFinished = (): boolean => server.hasEnded() || child.exitCode !== null;
  await until("the upload finishes or the server exits", isFinished, UPLOAD_TIMEOUT_MS);
  if (!server.hasEnded()) await waitForIdleDisk(root, () => server.hasEnded());
  await waitForRewrite(root, "transfer", countersInode, () => server.hasEnded());
  child.kill("SIGKILL");
  return reports;
}
