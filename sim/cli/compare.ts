/** The `compare` command: runs the same seeds with two sets of parameters, and prints paired statistics. */
import { DEFAULT_LIMITS, type Limits } from "../../kernel/config.ts";
import type { Finding } from "../check/check.ts";
import { comparePairs, type Paired } from "../measure/paired.ts";
import { NODES_MAX } from "../script/script.ts";
import { command, EXIT, needed, optional, say, Usage, usually } from "./command.ts";
import { findingsOf } from "./findings.ts";
import { FAILED, type Measure, measuresOf, rowsOf, writeRows } from "./measures.ts";
import { asList, asSeeds, asText, asWhole, JOBS, type Seeds } from "./options.ts";
import { tableOf } from "./table.ts";
import { tasksOf, workOf } from "./work.ts";

const LIMIT_MAX = 2 ** 40;

export const compare = command({
  summary: "Compare two sets of parameters on the same seeds",
  examples: ["--a gossipIntervalMs=1000 --b gossipIntervalMs=500 --seeds 1..100"],
  about: `Runs the same seeds with two sets of parameters and compares the failure rate, convergence time and traffic.
A parameter is a limit from kernel/config.ts, nodes=N, mutant=NAME, kernel=DIR (the kernel of another
checkout) or cast=FILE (another protocol).`,
  options: {
    "--a": optional("NAME=VALUE,...", variantOf, "the first set of parameters (default: no changes)"),
    "--b": needed("NAME=VALUE,...", variantOf, "the second set of parameters, such as gossipIntervalMs=500"),
    "--seeds": usually("1..100", asSeeds, "the seeds to compare"),
    "--marks": optional("MARK,...", asList(asText), "also count these trace marks"),
    "--rows": optional(
      "FILE",
      asText,
      "write one row per seed: CSV if FILE ends in .csv, otherwise JSON lines",
    ),
    ...JOBS,
  },
  async run({ a, b, seeds, marks, rows, jobs }) {
    const variants = [a ?? variantOf("--a", ""), b] as const;
    // Bundle both variants before running any seed, so that an invalid variant is rejected immediately.
    for (const variant of variants) await findingsOf(variant, []);
    const found = [await measure(variants[0], seeds, jobs), await measure(b, seeds, jobs)] as const;
    const measures = measuresOf(marks ?? []);
    say(describeComparison(variants, found, seeds, measures));
    if (rows !== null) await writeRows(rows, rowsOf(found, seeds.from, measures));
    return found.flat().every(({ trouble }) => trouble === null) ? EXIT.ok : EXIT.violation;
  },
});

export type Variant = {
  readonly text: string;
  readonly limits: Partial<Limits>;
  readonly nodes: number | null;
  readonly mutant: string | null;
  readonly kernel: string | null;
  readonly cast: string | null;
};

/** Parses `NAME=VALUE,...` into a set of parameters. Throws `Usage` if it is invalid. */
export function variantOf(option: string, text: string): Variant {
  const limits: Record<string, number> = {};
  let nodes: number | null = null;
  const named = { mutant: null, kernel: null, cast: null } as Record<Named, string | null>;
  for (const part of text === "" ? [] : text.split(",")) {
    const [name = "", value = "", more] = part.split("=");
    if (value === "" || more !== undefined) throw new Usage(`${option} ${part} is not NAME=VALUE`);
    if (name === "nodes") nodes = asWhole(1, NODES_MAX)(`${option} nodes`, value);
    else if (isNamed(name)) named[name] = value;
    else if (Object.hasOwn(DEFAULT_LIMITS, name))
      limits[name] = asWhole(0, LIMIT_MAX)(`${option} ${name}`, value);
    else {
      const known = ["nodes", ...NAMED, ...Object.keys(DEFAULT_LIMITS)].join(", ");
      throw new Usage(`${option} ${name} is not one of ${known}`);
    }
  }
  if (
    named.cast !== null &&
    (named.kernel !== null || named.mutant !== null || Object.keys(limits).length > 0)
  )
    throw new Usage(
      `${option}: limits, mutant= and kernel= apply only to Ciruela's protocol, not to ${named.cast}`,
    );
  return { text: text === "" ? "defaults" : text, limits, nodes, ...named };
}

const NAMED = ["mutant", "kernel", "cast"] as const;
type Named = (typeof NAMED)[number];

function isNamed(name: string): name is Named {
  return (NAMED as readonly string[]).includes(name);
}

async function measure(variant: Variant, seeds: Seeds, jobs: number | null): Promise<readonly Finding[]> {
  const { limits, nodes } = variant;
  const work = await workOf(seeds);
  const tasks = tasksOf(work, () => ({ sent: true, limits, nodes }));
  return await findingsOf({ ...variant, jobs }, tasks, { count: work.count, all: true });
}

type Both<T> = readonly [a: T, b: T];

export function describeComparison(
  variants: Both<Variant>,
  [left, right]: Both<readonly Finding[]>,
  seeds: Seeds,
  measures: readonly Measure[] = measuresOf([]),
): string {
  const pairs = left.flatMap((a, at) => {
    const b = right[at];
    return b === undefined || a.trouble !== null || b.trouble !== null ? [] : [[a, b] as const];
  });
  const failed = (findings: readonly Finding[]): string => {
    const names = findings.flatMap(({ trouble }, at) => (trouble === null ? [] : [String(seeds.from + at)]));
    return names.length === 0 ? "" : `; ${names.length} seeds failed: ${names.join(", ")}`;
  };
  const head = [`A: ${variants[0].text}${failed(left)}`, `B: ${variants[1].text}${failed(right)}`];
  const all = left.flatMap((one, at) => {
    const other = right[at];
    return other === undefined ? [] : [[FAILED.of(one), FAILED.of(other)] as const];
  });
  if (pairs.length === 0) return [...head, "no seed passed with both sets of parameters"].join("\n");
  const titles = ["", "A", "B", "B - A", "95 %", "less", "same", "more", "sign test"];
  const rows = [
    cellsOf(`${FAILED.name}, of ${all.length}`, comparePairs(all)),
    ...measures.map(({ name, of }) => cellsOf(name, comparePairs(pairs.map(([a, b]) => [of(a), of(b)])))),
  ];
  return [
    ...head,
    `means per run; except for the first row, over the ${pairs.length} seeds that passed with both sets:`,
    tableOf(titles, rows),
  ].join("\n");
}

function cellsOf(name: string, paired: Paired): readonly string[] {
  const { meanA, meanB, difference, margin, less, same, more, chance } = paired;
  const number = (value: number): string => value.toFixed(2);
  const counts = [less, same, more].map(String);
  return [
    name,
    number(meanA),
    number(meanB),
    number(difference),
    `± ${number(margin)}`,
    ...counts,
    `p = ${chance.toPrecision(2)}`,
  ];
}
