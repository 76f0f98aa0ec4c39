/** Tests that scripts can override the kernel's constants, and that the table of constants matches the kernel. */
import { readdirSync, readFileSync } from "node:fs";
import { basename } from "node:path";
import { runInThisContext } from "node:vm";
import { expect, test } from "vitest";
import { kernelCast } from "../../../../sim/runner/protocols/kernel-protocol.ts";
import { runScript } from "../../../../sim/runner/run.ts";
import {
  CONSTANT_BOUNDS,
  CONSTANT_MODULES,
  instrumentConstants,
  withConstants,
} from "../../../../sim/scenarios/script/kernel-constants.ts";
import { parseScript } from "../../../../sim/scenarios/script/parse-script.ts";

const KERNEL = new URL("../../../../kernel/", import.meta.url);

test("each listed constant is declared exactly once in the kernel", () => {
  const declared = readdirSync(KERNEL, { recursive: true, encoding: "utf8" })
    .filter((file) => file.endsWith(".ts") && CONSTANT_MODULES.includes(basename(file, ".ts")))
    .flatMap((file) =>
      Array.from(
        readFileSync(new URL(file, KERNEL), "utf8").matchAll(/^(?:export )?const (\w+) =/gm),
        ([, name]) => `${basename(file, ".ts")}.${name}`,
      ),
    );
  const countOf = (name: string): number => declared.filter((each) => each === name).length;
  expect(Object.keys(CONSTANT_BOUNDS).filter((name) => countOf(name) !== 1)).toEqual([]);
});

test("an overridden constant changes its own run, but not the next one", () => {
  const digestWith = (options: string): string => {
    const parsed = parseScript(`seed 1\ncluster 1 ${options}\nat 1s upload c1 /site/a #1 bytes=200 to n1`);
    if (!parsed.ok) throw new Error(parsed.what);
    return runScript(parsed.script, kernelCast).digest;
  };
  const usual = digestWith("");
  expect(digestWith("sync-tree.INDIVIDUAL_SYNCS_MAX=1")).not.toBe(usual);
  expect(digestWith("")).toBe(usual);
});

test("overrides a constant in every loaded copy of its module", () => {
  const source = instrumentConstants("kernel/sync-tree.ts", "const INDIVIDUAL_SYNCS_MAX = 9;");
  const copies = [1, 2].map(() => runInThisContext(`{ ${source}; () => INDIVIDUAL_SYNCS_MAX }`));
  const readAll = () => copies.map((read) => read());
  expect(withConstants({ "sync-tree.INDIVIDUAL_SYNCS_MAX": 1 }, readAll)).toEqual([1, 1]);
  expect(readAll()).toEqual([9, 9]);
});
