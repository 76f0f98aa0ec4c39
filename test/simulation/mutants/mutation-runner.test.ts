/** Tests the runner that applies a mutant to the source and checks whether the named unit test kills it. */
import { existsSync } from "node:fs";
import { mkdir, mkdtemp, readFile, realpath, rm, symlink, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect, test } from "vitest";
import { titlePattern, type MutantWithTest, testMutants } from "../../../sim/cli/mutation/test-runner.ts";
import { parseMutant } from "../../../sim/cli/mutation/mutant-file.ts";
import { until } from "../../support/rig/child-processes.ts";

const SOURCE =
  'import { writeFileSync } from "node:fs";\n' +
  "export const add = (a: number, b: number): number => a + b;\nexport const name = writeFileSync.name;\n";
const TESTS = `import { expect, test } from "vitest";
import { add } from "../kernel/add.ts";
test("sums", () => expect(add(2, 3)).toBe(5));
test("sums of nothing", () => expect(add(0, 0)).toBe(0));
test("is red", () => expect(add(1, 1)).toBe(3));
test.each([[2, 2]])("%i and %i", (a, b) => expect(add(a, b)).toBe(4));
`;

const LOOP = `(writeFileSync("pid", String(process.pid)), (() => { for (;;); })())`;

async function makeDirectory(): Promise<string> {
  const directory = await realpath(await mkdtemp(join(tmpdir(), "ciruela-gaps-")));
  for (const name of ["kernel", "test"]) await mkdir(join(directory, name));
  await writeFile(join(directory, "kernel/add.ts"), SOURCE);
  await writeFile(join(directory, "test/add.test.ts"), TESTS);
  await symlink(join(process.cwd(), "node_modules"), join(directory, "node_modules"));
  return directory;
}

const mutant = (title: string, after = "a - b"): MutantWithTest => ({
  ...parseMutant(title, `// why\nfile kernel/add.ts\n- a + b\n+ ${after}\n`),
  test: { file: "test/add.test.ts", title },
});

test("titlePattern matches a test title with any text in place of its placeholders", () => {
  const pattern = new RegExp(titlePattern("of $kind (%s) it is $1.5?"));
  for (const title of ["of a (b) it is $1.5?", "group of a (b) it is $1.5?"]) expect(title).toMatch(pattern);
  for (const title of ["of a (b) it is $1x5?", "of a (b) it is $1.5? no"]) expect(title).not.toMatch(pattern);
});

test("the mutation runner gives distinct verdicts for a killed mutant, a survivor, a missing test and a test that already fails", async () => {
  const directory = await makeDirectory();
  try {
    const verdicts: (readonly [string, string])[] = [];
    const mutants = ["sums", "sums of nothing", "is red", "sum", "%i and %i"].map((title) => mutant(title));
    for await (const [{ name }, verdict] of testMutants(directory, [...mutants, mutant("sums", "a +")]))
      verdicts.push([name, verdict]);
    expect(verdicts).toEqual([
      ["sums", "killed"],
      ["sums of nothing", "SURVIVED"],
      ["is red", "RED WITHOUT IT"],
      ["sum", "NO TEST"],
      ["%i and %i", "killed"],
      ["sums", "SURVIVED"], // A compile error does not count as a kill.
    ]);
    expect(await readFile(join(directory, "kernel/add.ts"), "utf8")).toBe(SOURCE);
  } finally {
    await rm(directory, { recursive: true });
  }
});

test.each([
  ["TIMED OUT", LOOP, 1_000],
  ["DIED", `(process.kill(process.ppid, "SIGKILL"), a + b)`, undefined],
])(
  "the mutation runner reports %s, and does not count the mutant as killed, when the test does not finish normally",
  async (expected, after, ms) => {
    const directory = await makeDirectory();
    try {
      const verdicts: string[] = [];
      for await (const [, verdict] of testMutants(directory, [mutant("sums", after)], undefined, ms))
        verdicts.push(verdict);
      expect(verdicts).toEqual([expected]);
    } finally {
      await rm(directory, { recursive: true });
    }
  },
);

test("aborting the mutation runner leaves no process running, even one in an infinite loop", async () => {
  const directory = await makeDirectory();
  try {
    const stopping = new AbortController();
    const trying = testMutants(directory, [mutant("sums", LOOP)], stopping.signal).next();
    const pid = async () => Number(await readFile(join(directory, "pid"), "utf8").catch(() => 0));
    await until("the bug runs", async () => (await pid()) > 0, 60_000);
    stopping.abort();
    await expect(trying).rejects.toThrow("aborted");
    await until("its process is gone", async () => !existsSync(`/proc/${await pid()}`));
    expect(await readFile(join(directory, "kernel/add.ts"), "utf8")).toBe(SOURCE);
  } finally {
    await rm(directory, { recursive: true });
  }
});
