/**
 * Entry point of `npm run chaos`, which injects faults into a cluster of real servers. See `--help` for the options.
 */
import { randomInt } from "node:crypto";
import { build } from "../../adapters/built.ts";
import { EXIT_OF, isInHub, runInHub } from "../../rig/place.ts";
import { expectNeeds } from "../../system/rig/needs.ts";
import { HELP, type Options, parseOptions } from "./options.ts";
import { stopAll } from "./field.ts";
import { objectOf, textOf } from "./report.ts";
import { optionsOf, wrongUsage } from "../../usage.ts";
import { runChaos } from "./run.ts";

const SEED_MAX = 1_000_000;

process.exitCode = await main();

async function main(): Promise<number> {
  const options = optionsOf("chaos", HELP, parseOptions);
  if (isInHub()) return run(options);
  const status = await runInHub("it");
  return typeof status === "number" ? status : wrongUsage("chaos", status);
}

async function run({ minutes, plant, json, ...options }: Options): Promise<number> {
  let stopping: Promise<never> | null = null;
  for (const [signal, status] of Object.entries(EXIT_OF)) {
    process.on(signal, () => {
      stopping ??= stopAll().then(() => process.exit(status));
    });
  }
  expectNeeds("ip", "nsenter", "mkfs.ext4", "losetup", "/usr/bin/python3");
  const seed = options.seed ?? randomInt(1, SEED_MAX);
  await build();
  process.stderr.write(`seed ${seed}\n`);
  const say = (text: string): void => void process.stderr.write(`${text}\n`);
  const summary = await runChaos({ minutes, seed, plant }, say).catch((error: unknown) => {
    if (stopping === null) throw error;
    return stopping; // Errors during the teardown after a signal are expected.
  });
  process.stdout.write(json ? `${JSON.stringify(objectOf(summary))}\n` : textOf(summary));
  return summary.wrong.length === 0 ? 0 : 1;
}
