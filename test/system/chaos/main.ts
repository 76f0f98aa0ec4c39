/**
 * Entry point of `npm run chaos`, which injects faults into a cluster of real servers. See `--help` for the options.
 */
import { randomInt } from "node:crypto";
import { setTimeout } from "node:timers/promises";
import { build } from "../../support/ensure-built.ts";
import { SIGNAL_EXIT_STATUS, isInHub, runInHub } from "../../support/rig/test-network.ts";
import { HELP, type ChaosOptions, parseOptions } from "./options.ts";
import { abortTestbed } from "./testbed.ts";
import { summaryToJson, formatChaosSummary } from "./report.ts";
import { parseScriptOptions, reportUsageError } from "../../support/script-arguments.ts";
import { runChaos } from "./run.ts";
import { expectRequirements } from "../../../packaging/release-check/requirements.ts";

const SEED_MAX = 1_000_000;
const INCONCLUSIVE_STATUS = 75;
const SIGNAL_DELIVERY_MS = 500;

process.exitCode = await main();

async function main(): Promise<number> {
  const options = parseScriptOptions("chaos", HELP, parseOptions);
  if (isInHub()) return run(options);
  const status = await runInHub("it");
  return typeof status === "number" ? status : reportUsageError("chaos", status);
}

async function run({ minutes, plant, json, ...options }: ChaosOptions): Promise<number> {
  let stopping: Promise<never> | null = null;
  for (const [signal, status] of Object.entries(SIGNAL_EXIT_STATUS)) {
    process.on(signal, () => {
      stopping ??= abortTestbed().then(() => process.exit(status));
    });
  }
  expectRequirements("chaos");
  const seed = options.seed ?? randomInt(1, SEED_MAX);
  await build();
  process.stderr.write(`seed ${seed}\n`);
  const log = (text: string): void => void process.stderr.write(`${text}\n`);
  const summary = await runChaos({ minutes, seed, plant }, log).catch(async (error: unknown) => {
    // Ctrl-C also kills a synchronous child, whose error arrives before the event loop has delivered our own signal.
    await setTimeout(SIGNAL_DELIVERY_MS);
    if (stopping === null) throw error;
    return stopping; // Errors during the teardown after a signal are expected.
  });
  process.stdout.write(json ? `${JSON.stringify(summaryToJson(summary))}\n` : formatChaosSummary(summary));
  if (summary.wrong.length > 0) return 1;
  return summary.inconclusive === null ? 0 : INCONCLUSIVE_STATUS;
}
