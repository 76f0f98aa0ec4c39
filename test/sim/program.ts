/**
 * Runs the simulator's command line from tests. The simulator is bundled once per test file, as `npm run sim` does, so
 * that each start is fast.
 */
import { spawn } from "node:child_process";
import { fileURLToPath } from "node:url";
import { afterAll, beforeAll, vi } from "vitest";
import { runLine } from "../../sim/cli/commands.ts";
import { pack, PACKED_FLAGS, type Packed } from "../../sim/cli/pack.ts";

const MAIN = new URL("../../sim/main.ts", import.meta.url);

export type Ended = { readonly code: number | null; readonly out: string; readonly err: string };
export type Simulator = {
  readonly sim: (...words: readonly string[]) => Promise<Ended>;
  /** Runs the simulator with `input` on its stdin. */
  readonly simWithInput: (input: string, ...words: readonly string[]) => Promise<Ended>;
};

/** Runs a simulator command in the current process, which lets consecutive commands reuse their workers. */
export async function simHere(...words: readonly string[]): Promise<Ended> {
  const [out, err] = [process.stdout, process.stderr].map((stream) =>
    vi.spyOn(stream, "write").mockReturnValue(true),
  );
  const textOf = (spy: typeof out): string => spy?.mock.calls.map(([text]) => String(text)).join("") ?? "";
  try {
    return { code: await runLine(words), out: textOf(out), err: textOf(err) };
  } finally {
    for (const spy of [out, err]) spy?.mockRestore();
  }
}

/** Registers hooks that bundle the simulator for the calling test file, and returns functions that run it. */
export function simulator(): Simulator {
  let packed: Packed | null = null;
  beforeAll(async () => {
    packed = await pack(MAIN, null);
  });
  afterAll(() => packed?.remove());

  async function fed(input: string, ...words: readonly string[]): Promise<Ended> {
    if (packed === null) throw new Error("the simulator must be bundled before tests run");
    const child = spawn(process.execPath, [...PACKED_FLAGS, fileURLToPath(packed.program), ...words]);
    let out = "";
    let err = "";
    child.stdout.on("data", (bytes: Buffer) => (out += bytes.toString()));
    child.stderr.on("data", (bytes: Buffer) => (err += bytes.toString()));
    child.stdin.end(input);
    const code = await new Promise<number | null>((resolve) => child.once("close", resolve));
    return { code, out, err };
  }
  return { sim: (...words) => fed("", ...words), simWithInput: fed };
}
