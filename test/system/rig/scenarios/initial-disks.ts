/**
 * Builds the initial disk images for the crash scenarios by running real servers. To leave an operation half finished,
 * it kills the server at a chosen system call.
 */
import { mkdirSync, renameSync, rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { build } from "../../../support/ensure-built.ts";
import { MUTATING_CALLS, parseTracedCalls } from "../strace/trace-parser.ts";
import { diskImageCopyIn, makeDiskImage, mountDiskImage, runPython } from "../loopback-disk.ts";
import { type TraceScope, traceScenario } from "../strace/fault-points.ts";
import { SENTINEL_CONTENT, CrashFixture, type InitialDisk } from "./fixture.ts";
import { inspectDisk } from "../disk-inspection.ts";
import { uploadAndWait, type CrashScenario, CRASH_SCENARIOS, selectScenarios } from "./definitions.ts";

/** The half-finished disks, each with the scenario to run and the system call before which the server is killed. */
const INTERRUPTED_DISKS: readonly (readonly [InitialDisk, story: CrashScenario["name"], last: RegExp])[] = [
  ["half_uploaded", "replace", /^renameat2 \S+ site\/current exchange$/],
  ["half_replaced", "replace", /^renameat .*\/current\.new\.state .*\/current\.state/],
  ["half_removed", "removal", /^unlinkat .*\/current\.state/],
];

/**
 * Creates the fixture and the initial disk images of the selected scenarios.
 *
 * @param net first three octets of the servers' addresses, unique to each test file
 */
export async function createCrashFixture(net: string): Promise<CrashFixture> {
  await build();
  const fixture = await CrashFixture.create(net);
  await makeBaseDisk(fixture);
  makeOldLayout(fixture);
  const needed = new Set(selectScenarios().map(({ start }) => start));
  for (const [start, name, killAt] of INTERRUPTED_DISKS)
    if (needed.has(start)) await makeInterruptedDisk(fixture, start, name, killAt);
  return fixture;
}

async function makeBaseDisk(fixture: CrashFixture): Promise<void> {
  const file = fixture.imageOf("base");
  makeDiskImage(file);
  const disk = mountDiskImage(file, join(fixture.directory, "base"));
  for (const each of ["db", "site", "canary"]) mkdirSync(join(disk.root, each));
  if (process.env["LAYOUT"] === "linked") mkdirSync(join(disk.root, "versions"));
  writeFileSync(join(disk.root, "canary/file"), SENTINEL_CONTENT);
  const server = fixture.server(disk, join(fixture.directory, "base-config"), 250, "", null);
  if (!(await server.listens())) throw new Error(server.log());
  for (const [tree, path] of [
    ["old", "/site/current"],
    ["beside", "/site/beside"],
  ] as const) {
    await uploadAndWait(fixture, server, disk.root, ["--replace", `${fixture.tree(tree)}:${path}`]);
    if (inspectDisk(disk.root).paths[path]?.tree !== fixture.images[tree])
      throw new Error(`${path} is not ${tree}`);
  }
  await server.stop("SIGTERM");
  disk.end();
}

function makeOldLayout(fixture: CrashFixture): void {
  const { disk, own: runDirectory } = fixture.mount("base");
  runPython("old_layout.py", join(disk.root, "db"));
  disk.end();
  saveInitialDisk(fixture, "old_layout", runDirectory);
}

/** Saves a modified copy of a disk as the initial image for `start`. */
function saveInitialDisk(fixture: CrashFixture, start: InitialDisk, runDirectory: string): void {
  renameSync(diskImageCopyIn(runDirectory), fixture.imageOf(start));
  rmSync(runDirectory, { recursive: true });
}

/** Runs a scenario until it is killed at the call matching `killAt`, then unmounts cleanly, so that no data is lost. */
async function makeInterruptedDisk(
  fixture: CrashFixture,
  start: InitialDisk,
  name: CrashScenario["name"],
  killAt: RegExp,
): Promise<void> {
  const scenario = CRASH_SCENARIOS.find((each) => each.name === name);
  if (scenario === undefined) throw new Error(`unknown scenario ${name}`);
  const scope: TraceScope = { from: "listening", calls: MUTATING_CALLS };
  const { trace, root } = await traceScenario(fixture, scenario, scope);
  const point = parseTracedCalls(trace, root).findLast(({ text }) => killAt.test(text));
  if (point === undefined) throw new Error(`${name} has no ${killAt}: ${trace}`);
  const { disk, own: runDirectory } = fixture.mount(scenario.start);
  const fault = { call: point.call, nth: point.nth, what: "KILL" } as const;
  const server = fixture.server(disk, runDirectory, 250, scenario.yaml, {
    ...scope,
    trace: join(runDirectory, "trace"),
    fault,
  });
  if (await server.listens()) await scenario.act(fixture, server, disk.root);
  if (!server.hasEnded()) throw new Error(`${name} was not killed at ${point.text}`);
  disk.end();
  saveInitialDisk(fixture, start, runDirectory);
}
