/**
 * Runs parts one at a time, and reports on them. Each part leaves a log and, once it has ended, a result file. The
 * result names the sources that it applies to, so a resumed check never silently relies on a pass of other code.
 */
import { spawnSync } from "node:child_process";
import { closeSync, mkdirSync, openSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { dirname, join } from "node:path";
import { CHECKOUT, type Part } from "./parts.ts";

export type ReleaseCheck = {
  readonly directory: string;
  /** Identifies the sources under test. */
  readonly sources: string;
  /** Also accepts a part that passed on other sources. */
  readonly keepPassed: boolean;
  readonly findMissing: (part: string) => readonly string[];
  readonly print: (line: string) => void;
};

type PartResult = {
  readonly sources: string;
  readonly hasPassed: boolean;
  readonly seconds: number;
  /** The lines in which the part's own runner has reported skipped cases. */
  readonly skipped: readonly string[];
};

const STATES = ["passed", "skipped", "pending", "failed"] as const;
type PartStatus = { readonly state: (typeof STATES)[number]; readonly detail: string };

const EXIT = { passed: 0, failed: 1, pending: 2 } as const;
/** Matches a skipped row of `npm run interop`, and Vitest's line for a file with skipped tests. */
const SKIPPED_LINE = /^\S+ +skipped +\d.*|\S+ \(\d+ tests? \| \d+ skipped\)/gm;

function fileOf({ directory }: ReleaseCheck, { name }: Part, extension: "log" | "json"): string {
  return join(directory, `${name}.${extension}`);
}

function readResult(check: ReleaseCheck, part: Part): PartResult | null {
  try {
    return JSON.parse(readFileSync(fileOf(check, part, "json"), "utf8")) as PartResult;
  } catch {
    return null; // The part has not run, or was interrupted.
  }
}

function statusOf(check: ReleaseCheck, part: Part): PartStatus {
  const result = readResult(check, part);
  if (result?.hasPassed === false) return { state: "failed", detail: `see ${fileOf(check, part, "log")}` };
  if (result !== null && (result.sources === check.sources || check.keepPassed)) {
    const origin = result.sources === check.sources ? "" : `, on the sources ${result.sources}`;
    return { state: "passed", detail: [`${result.seconds} s${origin}`, ...result.skipped].join("\n    ") };
  }
  const missing = check.findMissing(part.name);
  if (missing.length > 0) return { state: "skipped", detail: `needs ${missing.join(", ")}` };
  return { state: "pending", detail: result === null ? "has not run" : "passed on other sources" };
}

function runPart(check: ReleaseCheck, part: Part): void {
  const [logFile, resultFile] = [fileOf(check, part, "log"), fileOf(check, part, "json")];
  mkdirSync(dirname(logFile), { recursive: true });
  rmSync(resultFile, { force: true });
  const log = openSync(logFile, "w");
  const [program, ...args] = part.command;
  const startedAt = performance.now();
  const { status, error } = spawnSync(program, args, {
    cwd: CHECKOUT,
    stdio: ["ignore", log, log],
    env: { ...process.env, NO_COLOR: "1" },
  });
  if (error !== undefined) writeFileSync(log, `${error.message}\n`);
  closeSync(log);
  const result: PartResult = {
    sources: check.sources,
    hasPassed: status === 0,
    seconds: Math.round((performance.now() - startedAt) / 1_000),
    skipped: readFileSync(logFile, "utf8").match(SKIPPED_LINE) ?? [],
  };
  writeFileSync(resultFile, JSON.stringify(result));
}

/** Runs the parts that have not passed and can run on this machine. A failure does not stop the others. */
export function runParts(check: ReleaseCheck, parts: readonly Part[]): void {
  for (const part of parts) {
    if (statusOf(check, part).state === "passed" || check.findMissing(part.name).length > 0) continue;
    check.print(`Running ${part.name}: ${part.command.join(" ")}`);
    runPart(check, part);
  }
}

/** Prints the state of each part, with the failures last, and returns the exit status. */
export function reportParts(check: ReleaseCheck, parts: readonly Part[]): number {
  const all = parts.map((part) => ({ ...part, ...statusOf(check, part) }));
  const inState = (state: PartStatus["state"]): typeof all => all.filter((each) => each.state === state);
  for (const { state, name, detail } of STATES.flatMap(inState))
    check.print(`${state.padEnd(8)}${name}: ${detail}`);
  check.print(STATES.map((state) => `${inState(state).length} ${state}`).join(", "));
  if (inState("failed").length > 0) return EXIT.failed;
  return inState("pending").length > 0 ? EXIT.pending : EXIT.passed;
}
