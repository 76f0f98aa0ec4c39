/**
 * Runs the simulator's command line from tests. The simulator is bundled once per test file, as `npm run sim` does, so
 * that each start is fast.
 */
import { spawn } from "node:child_process";
import { fileURLToPath } from "node:url";
import { afterAll, beforeAll, vi } from "vitest";
import { runCommandLine } from "../../../sim/cli/dispatch.ts";
import { createBundle, BUNDLE_V8_FLAGS, type BundleFile } from "../../../sim/cli/workers/bundle.ts";

const MAIN = new URL("../../../sim/main.ts", import.meta.url);

export type SimulatorResult = { readonly code: number | null; readonly out: string; readonly err: string };
export type SimulatorRunner = {
  readonly sim: (...args: readonly string[]) => Promise<SimulatorResult>;
  /** Runs the simulator with `input` on its stdin. */
  readonly simWithInput: (input: string, ...args: readonly string[]) => Promise<SimulatorResult>;
};

/** Runs a simulator command in the current process, which lets consecutive commands reuse their workers. */
export async function runSimulatorInProcess(...args: readonly string[]): Promise<SimulatorResult> {
  const [out, err] = [process.stdout, process.stderr].map((stream) =>
    vi.spyOn(stream, "write").mockReturnValue(true),
  );
  const textOf = (spy: typeof out): string => spy?.mock.calls.map(([text]) => String(text)).join("") ?? "";
  try {
    return { code: await runCommandLine(args), out: textOf(out), err: textOf(err) };
  } finally {
    for (const spy of [out, err]) spy?.mockRestore();
  }
}

/** Registers hooks that bundle the simulator for the calling test file, and returns functions that run it. */
export function setUpSimulator(): SimulatorRunner {
  let bundle: BundleFile | null = null;
  beforeAll(async () => {
    bundle = await createBundle(MAIN, null);
  });
  afterAll(() => bundle?.remove());

  async function runWithInput(input: string, ...args: readonly string[]): Promise<SimulatorResult> {
    if (bundle === null) throw new Error("the simulator must be bundled before tests run");
    const child = spawn(process.execPath, [...BUNDLE_V8_FLAGS, fileURLToPath(bundle.program), ...args]);
    let out = "";
    let err = "";
    child.stdout.on("data", (bytes: Buffer) => (out += bytes.toString()));
    child.stderr.on("data", (bytes: Buffer) => (err += bytes.toString()));
    child.stdin.end(input);
    const code = await new Promise<number | null>((resolve) => child.once("close", resolve));
    return { code, out, err };
  }
  return { sim: (...args) => runWithInput("", ...args), simWithInput: runWithInput };
}
