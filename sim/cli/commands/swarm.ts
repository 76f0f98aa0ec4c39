/** The `swarm` command: compares the time that an upload takes to reach every server with the theoretical minimum. */
import { createCrypto } from "../../world/determinism/cached-crypto.ts";
import { FILE_CHUNK_BYTES } from "../../world/disk/state/file-bytes.ts";
import { runSwarm, type SwarmResult } from "../../experiments/performance/replication-time.ts";
import { runSwarmModel } from "../../experiments/swarm-model/run-model.ts";
import { kernelCast } from "../../runner/protocols/kernel-protocol.ts";
import { parseTime } from "../../scenarios/script/word-parsers.ts";
import { MEGABYTE_MICROS, MESSAGE_MICROS } from "../../world/hosts/cpu-model.ts";
import { MILLISECOND, SECOND } from "../../world/hosts/timeline.ts";
import { defineCommand, EXIT, optional, type OptionParser, withDefault } from "../command-spec.ts";
import { createFastCrypto } from "../workers/fast-crypto.ts";
import { asList, asOneOf, asSeed, asInteger, rejectOption, SERVERS_MAX } from "../options.ts";
import { type TableColumn, startTable } from "../output/table.ts";

const CPU_COST_MAX_MICROS = 100_000;
const MB = 1e6;
/**
 * Largest total of blocks over all servers that the full kernel simulates within minutes. Larger swarms use the model.
 */
const KERNEL_BLOCKS_MAX = 200_000;

const asCpuCost: OptionParser<number> = (option, text) => {
  const micros = parseTime(text);
  return micros === null || micros > CPU_COST_MAX_MICROS
    ? rejectOption(option, text, "not a time from 0us to 100ms")
    : micros;
};

/**
 * Returns a parser for quantities such as `100MB` or `1gbit`: an integer, a decimal prefix (k, m or g) and the unit.
 */
function asQuantity(unit: string, max: number): OptionParser<number> {
  const units = ["k", "m", "g"].map((prefix) => `${prefix}${unit}`);
  return (option, text) => {
    const [, digits = "", given = ""] = /^(\d{1,9})([a-z]+)$/.exec(text.toLowerCase()) ?? [];
    const value = units.includes(given) ? Number(digits) * 1_000 ** (units.indexOf(given) + 1) : 0;
    return value < 1 || value > max
      ? rejectOption(option, text, `not from 1 to ${max} in one of the units ${units.join(", ")}`)
      : value;
  };
}

type SwarmRow = SwarmResult & {
  readonly servers: number;
  readonly bytes: number;
  /** CPU time that the simulation took, in microseconds. */
  readonly cpu: number;
  readonly how: string;
  /**
   * Seconds that the same upload takes to reach every server when simulated with the full kernel instead of the
   * simplified swarm model.
   */
  readonly byKernel: number | null;
};

const COLUMNS: readonly TableColumn<SwarmRow>[] = [
  ["servers", 7, ({ servers }) => servers],
  ["size MB", 8, ({ bytes }) => (bytes / MB).toFixed(0)],
  ["blocks", 9, ({ blocks }) => blocks],
  ["least s", 9, ({ leastSeconds }) => leastSeconds.toFixed(3)],
  ["took s", 10, ({ seconds, done }) => seconds?.toFixed(3) ?? `${done} done`],
  ["efficiency", 10, formatEfficiency],
  ["total / least", 14, ({ traffic, bytes, servers }) => (traffic.total / (bytes * servers)).toFixed(3)],
  ["client/image", 13, ({ traffic, bytes }) => (traffic.clients / bytes).toFixed(3)],
  ["most up MB", 13, ({ traffic }) => (traffic.upMost / MB).toFixed(1)],
  ["most down MB", 15, ({ traffic }) => (traffic.downMost / MB).toFixed(1)],
  ["events", 9, ({ events }) => events],
  ["ms / MB", 9, ({ work, servers, bytes }) => (work / MILLISECOND / servers / (bytes / MB)).toFixed(1)],
  ["CPU s", 8, ({ cpu }) => (cpu / SECOND).toFixed(1)],
  ["by", 6, ({ how }) => how],
];
const ZONE_COLUMN: TableColumn<SwarmRow> = ["crossings", 9, ({ crossings }) => crossings?.toFixed(2) ?? "-"];
const MODEL_ERROR_COLUMN: TableColumn<SwarmRow> = ["to kernel", 9, formatModelError];
const FAST_SERVER_COLUMNS: readonly TableColumn<SwarmRow>[] = [
  ["fast s", 9, ({ fast }) => fast?.seconds?.toFixed(3) ?? "-"],
  ["of least", 9, ({ fast }) => formatEfficiency(fast)],
];

export const swarm = defineCommand({
  summary: "Measure how fast a large image replicates",
  examples: ["--nodes 8,150 --size 10MB"],
  about: `Measures how fast an image spreads through a healthy cluster when the client uploads it to eight servers. Prints
the theoretical minimum for the link rate, the time from signature to last commit, their ratio and the traffic.
Large clusters use a model that runs only the block scheduler. Each server has one CPU; "ms / MB" is its CPU time.`,
  options: {
    "--nodes": withDefault("8,150,1000", asList(asInteger(3, SERVERS_MAX)), "cluster sizes"),
    "--size": withDefault("10MB,100MB", asList(asQuantity("b", 1e9)), "image sizes"),
    "--rate": withDefault("1gbit", asQuantity("bit", 1e12), "link rate of each server"),
    "--seed": withDefault("1", asSeed, "the seed"),
    "--by": optional(
      "kernel|model|both",
      asOneOf(["kernel", "model", "both"]),
      "`both` also prints the difference between kernel and model",
    ),
    "--zones": optional(
      "N",
      asInteger(2, SERVERS_MAX),
      'assign servers to zones round-robin; "crossings" counts how often a block enters a zone',
    ),
    "--slow": withDefault(
      "0%",
      (option, text) => asInteger(0, 99)(option, text.replace(/%$/, "")),
      "this share of servers, including the first, gets a tenth of the rate; the last two columns cover the rest",
    ),
    "--message": withDefault(`${MESSAGE_MICROS}us`, asCpuCost, "CPU time per message or disk response"),
    "--megabyte": withDefault(`${MEGABYTE_MICROS}us`, asCpuCost, "CPU time per megabyte received"),
  },
  derive: ({ message, megabyte }) => ({ prices: { message, megabyte } }),
  async run({ nodes, size, rate, seed, zones, slow, prices, ...args }) {
    const crypto = createCrypto(await createFastCrypto());
    const by = zones === null ? args.by : "model";
    const print = startTable([
      ...COLUMNS,
      ...(zones === null ? [] : [ZONE_COLUMN]),
      ...(by === "both" ? [MODEL_ERROR_COLUMN] : []),
      ...(slow === 0 ? [] : FAST_SERVER_COLUMNS),
    ]);
    const options = {
      seed,
      bitsPerSecond: rate,
      slowPercent: slow,
      prices: prices.message + prices.megabyte === 0 ? undefined : prices,
      ...(zones === null ? {} : { zones }),
    };
    let allCompleted = true;
    for (const servers of nodes) {
      for (const bytes of size) {
        const isLarge = servers * Math.ceil(bytes / FILE_CHUNK_BYTES) > KERNEL_BLOCKS_MAX;
        let byKernel: number | null = null;
        for (const how of by === "both" ? ["kernel", "model"] : [by ?? (isLarge ? "model" : "kernel")]) {
          const before = process.cpuUsage();
          const result = (how === "model" ? runSwarmModel : runSwarm)(
            { ...options, servers, bytes },
            kernelCast,
            crypto,
          );
          print({ ...result, servers, bytes, how, byKernel, cpu: process.cpuUsage(before).user });
          allCompleted &&= result.seconds !== null;
          byKernel = result.seconds;
        }
      }
    }
    return allCompleted ? EXIT.ok : EXIT.failed;
  },
});

/** Formats the ratio of the theoretical minimum time to the measured time. */
function formatEfficiency(times: Pick<SwarmResult, "seconds" | "leastSeconds"> | null): string {
  return times?.seconds == null ? "-" : (times.leastSeconds / times.seconds).toFixed(3);
}

function formatModelError({ seconds, byKernel }: SwarmRow): string {
  if (seconds === null || byKernel === null) return "-";
  const percent = (100 * (seconds - byKernel)) / byKernel;
  return `${percent < 0 ? "" : "+"}${percent.toFixed(1)} %`;
}
