/** The simulator as a program, packed once for a test file, as `npm run sim` packs it: each start is then a short one. */
import { spawn } from "node:child_process";
import { fileURLToPath } from "node:url";
import { afterAll, beforeAll, vi } from "vitest";
import { runLine } from "../../sim/cli/commands.ts";
import { pack, PACKED_FLAGS, type Packed } from "../../sim/cli/pack.ts";

const MAIN = new URL("../../sim/main.ts", import.meta.url);

export type Ended = { readonly code: number | null; readonly out: string; readonly err: string };
export type Simulator = {
  readonly sim: (...words: readonly string[]) => Promise<Ended>;
  /** The same with something on its standard input. */
  readonly fed: (input: string, ...words: readonly string[]) => Promise<Ended>;
};

/** A command in this process, which may keep its workers from one command to the next. */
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

/** For the tests of the file that calls it. */
export function simulator(): Simulator {
  let packed: Packed | null = null;
  beforeAll(async () => {
    packed = await pack(MAIN, null);
  });
  afterAll(() => packed?.remove());

  async function fed(input: string, ...words: readonly string[]): Promise<Ended> {
    if (packed === null) throw new Error("tests run after it is packed");
    const child = spawn(process.execPath, [...PACKED_FLAGS, fileURLToPath(packed.program), ...words]);
    let out = "";
    let err = "";
    child.stdout.on("data", (bytes: Buffer) => (out += bytes.toString()));
    child.stderr.on("data", (bytes: Buffer) => (err += bytes.toString()));
    child.stdin.end(input);
    const code = await new Promise<number | null>((resolve) => child.once("close", resolve));
    return { code, out, err };
  }
  return { sim: (...words) => fed("", ...words), fed };
}
