/** `swarm`: how near an upload comes to the least time in which every server can have it. */
import { kernelCast } from "../run/cast.ts";
import { createCrypto } from "../digest/crypto.ts";
import { PIECE_BYTES } from "../disk/file-bytes.ts";
import { runModel } from "../model/run.ts";
import { runSwarm, type Swarm, type SwarmOptions } from "../measure/swarm.ts";
import { parseTime } from "../script/parse-words.ts";
import { MEGABYTE_MICROS, MESSAGE_MICROS, type Prices } from "../world/processor.ts";
import { MILLISECOND, SECOND } from "../world/timeline.ts";
import { command, EXIT, type Given, Usage } from "./command.ts";
import { createFastCrypto } from "./fast-crypto.ts";
import { numbersOf, seedOf } from "./options.ts";
import { rowOf } from "./table.ts";

const NODES_MAX = 10_000;
const PRICE_MAX = 100_000;
const BYTES_MAX = 1e9;
const UNITS: Readonly<Record<string, number>> = {
  kb: 1e3,
  mb: 1e6,
  gb: 1e9,
  kbit: 1e3,
  mbit: 1e6,
  gbit: 1e9,
};

export const swarmCommand = command({
  usage: `swarm [--nodes 8,150,1000] [--size 10MB,100MB] [--rate 1gbit] [--seed N] [--by kernel|model|both] [--zones N]
      [--slow 20%] [--message ${MESSAGE_MICROS}us] [--megabyte ${MEGABYTE_MICROS}us]
  A client gives an image to eight servers of a healthy cluster, and all get it. For each size: the least time in which
  lines of this rate allow it, the time from the signature to the last commit, their ratio, and traffic with all headers.
  Large swarms are computed by a model: the start of the servers by the whole kernel, the blocks by its scheduler alone.
  --by both computes a swarm both ways, and shows how much the times differ.
  Each server has one processor. --message is its time for a message or an answer of the disk, --megabyte for a megabyte that
  arrives; with 0us for both, only lines and disks take time. "ms / MB" is the processor time of a server for its image.
  --slow: this share of the servers, the first among them, has a tenth of the rate. The last two columns are of the others.
  With zones, servers belong to them in turn, and "crossings" is how often each block has entered a zone from another one.`,
  values: ["--nodes", "--size", "--rate", "--seed", "--by", "--zones", "--slow", "--message", "--megabyte"],
  parse: swarmOf,
  run: swarm,
});

type Asked = {
  readonly nodes: readonly number[];
  readonly sizes: readonly number[];
  readonly bitsPerSecond: number;
  readonly seed: number;
  /** Null: the whole kernel for small swarms, the model for large ones. */
  readonly by: By | null;
  readonly zones: number | null;
  readonly slowPercent: number;
  readonly prices: Prices;
};
type By = "kernel" | "model" | "both";
const BOTH = ["kernel", "model"] as const;

/** Blocks of all servers together that the whole kernel computes in some minutes. */
const KERNEL_BLOCKS_MAX = 200_000;

function byOf(text: string | undefined): By | null {
  if (text === undefined || text === "kernel" || text === "model" || text === "both") return text ?? null;
  throw new Usage(`--by ${text} is none of kernel, model and both`);
}

function swarmOf({ options }: Given): Asked {
  const sizes = (options.get("--size") ?? "10MB,100MB").split(",");
  return {
    nodes: numbersOf("--nodes", options.get("--nodes") ?? "8,150,1000", 3, NODES_MAX),
    sizes: sizes.map((each) => quantity("--size", each, ["kb", "mb", "gb"], BYTES_MAX)),
    bitsPerSecond: quantity("--rate", options.get("--rate") ?? "1gbit", ["kbit", "mbit", "gbit"], 1e12),
    seed: seedOf("--seed", options.get("--seed") ?? "1"),
    by: options.has("--zones") ? "model" : byOf(options.get("--by")),
    zones: options.has("--zones")
      ? (numbersOf("--zones", options.get("--zones") ?? "", 2, NODES_MAX)[0] ?? null)
      : null,
    slowPercent: numbersOf("--slow", (options.get("--slow") ?? "0").replace(/%$/, ""), 0, 99)[0] ?? 0,
    prices: {
      message: priceOf("--message", options.get("--message")) ?? MESSAGE_MICROS,
      megabyte: priceOf("--megabyte", options.get("--megabyte")) ?? MEGABYTE_MICROS,
    },
  };
}

function priceOf(option: string, text: string | undefined): number | null {
  if (text === undefined) return null;
  const micros = parseTime(text);
  if (micros === null || micros > PRICE_MAX)
    throw new Usage(`${option} ${text} is no time from 0us to 100ms`);
  return micros;
}

/** `100MB`, `1gbit`: a whole number and one of the units. */
export function quantity(option: string, text: string, units: readonly string[], most: number): number {
  const [, digits = "", unit = ""] = /^(\d{1,9})([a-z]+)$/.exec(text.toLowerCase()) ?? [];
  const value = units.includes(unit) ? Number(digits) * (UNITS[unit] ?? 0) : 0;
  if (value < 1 || value > most)
    throw new Usage(`${option} ${text} is not from 1 to ${most} in one of the units ${units.join(", ")}`);
  return value;
}

const WIDTHS = [7, 8, 9, 9, 10, 10, 14, 13, 13, 15, 9, 9, 8, 6];
const MORE_WIDTH = 9;
const MB = 1e6;

async function swarm(asked: Asked): Promise<number> {
  const { nodes, sizes, by, zones, slowPercent, bitsPerSecond, seed, prices } = asked;
  const crypto = createCrypto(await createFastCrypto());
  const more = [
    ...(zones === null ? [] : ["crossings"]),
    ...(by === "both" ? ["to kernel"] : []),
    ...(slowPercent === 0 ? [] : ["fast s", "of least"]),
  ];
  const say = (cells: readonly string[]): void =>
    void process.stdout.write(`${rowOf(cells, [...WIDTHS, ...more.map(() => MORE_WIDTH)])}\n`);
  say([
    "servers",
    "size MB",
    "blocks",
    "least s",
    "took s",
    "efficiency",
    "total / least",
    "client/image",
    "most up MB",
    "most down MB",
    "events",
    "ms / MB",
    "CPU s",
    "by",
    ...more,
  ]);
  let all = true;
  for (const servers of nodes) {
    for (const bytes of sizes) {
      const options = {
        seed,
        servers,
        bytes,
        bitsPerSecond,
        slowPercent,
        prices: prices.message + prices.megabyte === 0 ? undefined : prices,
        ...(zones === null ? {} : { zones }),
      };
      const isLarge = servers * Math.ceil(bytes / PIECE_BYTES) > KERNEL_BLOCKS_MAX;
      const ways = by === "both" ? BOTH : [by ?? (isLarge ? "model" : "kernel")];
      let byKernel: number | null = null;
      for (const how of ways) {
        const before = process.cpuUsage();
        const found = (how === "model" ? runModel : runSwarm)(options, kernelCast, crypto);
        const { user } = process.cpuUsage(before);
        const { crossings, fast, seconds } = found;
        all &&= seconds !== null;
        say([
          ...cellsOf(found, options),
          (user / SECOND).toFixed(1),
          how,
          ...(crossings === null ? [] : [crossings.toFixed(2)]),
          ...(by === "both" ? [differenceOf(seconds, byKernel)] : []),
          ...(fast === null ? [] : timesOf(fast)),
        ]);
        byKernel = seconds;
      }
    }
  }
  return all ? EXIT.ok : EXIT.failed;
}

function cellsOf(found: Swarm, { servers, bytes }: SwarmOptions): readonly string[] {
  const { blocks, done, seconds, leastSeconds, traffic } = found;
  const [took, efficiency] = timesOf(found);
  return [
    String(servers),
    (bytes / MB).toFixed(0),
    String(blocks),
    leastSeconds.toFixed(3),
    seconds === null ? `${done} done` : took,
    efficiency,
    (traffic.total / (bytes * servers)).toFixed(3),
    (traffic.clients / bytes).toFixed(3),
    (traffic.upMost / MB).toFixed(1),
    (traffic.downMost / MB).toFixed(1),
    String(found.events),
    (found.work / MILLISECOND / servers / (bytes / MB)).toFixed(1),
  ];
}

/** The time that it took, and the share of the least time in it. */
function timesOf({
  seconds,
  leastSeconds,
}: Pick<Swarm, "seconds" | "leastSeconds">): readonly [string, string] {
  return seconds === null ? ["-", "-"] : [seconds.toFixed(3), (leastSeconds / seconds).toFixed(3)];
}

function differenceOf(seconds: number | null, other: number | null): string {
  if (seconds === null || other === null) return "-";
  const percent = (100 * (seconds - other)) / other;
  return `${percent < 0 ? "" : "+"}${percent.toFixed(1)} %`;
}
