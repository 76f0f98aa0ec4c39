/**
 * Benchmarks one upload to eight servers over rate-limited links, compared with BitTorrent and with one `rsync` per
 * server.
 */
import { mkdirSync, readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { fileURLToPath } from "node:url";
import type { Result } from "../lines/inside.ts";
import { LINE_BITS_PER_SECOND } from "../lines/network.ts";
import { has, run } from "../process.ts";
import { type Check, Costs, type Group, OURS, type Place, type Row } from "../row.ts";
import { randomBytes } from "../tree.ts";

const FILES = 40;
const FILE_BYTES = 1_000_000;
const ROWS = { lines: "40 MB to 8 servers, lines of 50 Mbit/s" } as const;
const INSIDE = fileURLToPath(new URL("../lines/inside.ts", import.meta.url));
const NEEDED = ["ip", "tc", "unshare", "setpriv"];
const TIME = "time until the last server has it / least possible";
const COPIES = "copies on the client's line";

export const linesRow: Group = { rows: ROWS, measure };

async function measure(place: Place): Promise<readonly Row[]> {
  if (process.getuid?.() !== 0) throw new Error("network namespaces need root: start it with sudo");
  const lacking = NEEDED.filter((program) => !has(program));
  if (lacking.length > 0)
    throw new Error(`needs ${lacking.join(", ")}: install Debian's iproute2 and util-linux`);
  const source = join(place.directory, "files");
  mkdirSync(source);
  const bytes = FILE_BYTES / place.scale;
  for (let at = 0; at < FILES; at++) writeFileSync(join(source, `f${at}`), randomBytes(bytes, at));
  const leastSeconds = (FILES * bytes * 8) / LINE_BITS_PER_SECOND;

  const costs = new Costs();
  const copies = new Map<string, number[]>();
  const resent: number[] = [];
  const urgent = new Map<string, number[]>();
  for (const round of place.rounds()) {
    const { hasDelay, tools, urgentSeconds } = await measureInside(
      source,
      join(place.directory, `round-${round}`),
      place.baselineCheckout,
    );
    for (const [tool, seconds] of Object.entries(urgentSeconds))
      urgent.set(tool, [...(urgent.get(tool) ?? []), seconds]);
    if (!hasDelay && round === 0)
      process.stderr.write("lines: this kernel has no netem, so lines have no delay\n");
    for (const [tool, { clientBytes, resentBytes, ...cost }] of Object.entries(tools)) {
      costs.add(tool, cost);
      if (tool === OURS) resent.push(resentBytes / (FILES * bytes));
      copies.set(tool, [...(copies.get(tool) ?? []), clientBytes / (FILES * bytes)]);
    }
  }
  const timesOf = (tool: string) => costs.of(tool).map(({ seconds }) => seconds / leastSeconds);
  const peers = costs.tools.filter((tool) => tool !== OURS);
  const checks: readonly Check[] = [
    { what: TIME, unit: "x", most: 1.25, values: timesOf(OURS) },
    { what: COPIES, unit: "x", most: 1.06, values: copies.get(OURS) ?? [] },
    { what: "of these, sent again by TCP", unit: "x", most: null, values: resent },
    ...[...urgent].map(
      ([tool, values]): Check => ({
        what: `a small image during a large one, \`${tool}\``,
        unit: "s",
        most: null,
        values,
      }),
    ),
    ...peers.flatMap((tool): readonly Check[] => [
      { what: `the same time of \`${tool}\``, unit: "x", most: null, values: timesOf(tool) },
      { what: `copies of \`${tool}\``, unit: "x", most: null, values: copies.get(tool) ?? [] },
    ]),
  ];
  return [{ id: "lines", title: ROWS.lines, costs, checks }];
}

/**
 * Runs one round in new namespaces. If this process dies, Linux kills the processes in them and removes the namespaces.
 */
async function measureInside(source: string, folder: string, before: string | null): Promise<Result> {
  const result = `${folder}.json`;
  const unshare = ["unshare", "--mount", "--net", "--pid", "--fork", "--kill-child", "--mount-proc"] as const;
  const program = [process.execPath, ...process.execArgv, INSIDE] as const;
  await run([
    "setpriv",
    "--pdeathsig",
    "KILL",
    ...unshare,
    ...program,
    source,
    folder,
    result,
    ...(before === null ? [] : [before]),
  ]);
  return JSON.parse(readFileSync(result, "utf8")) as Result;
}
