/**
 * Compares the cost of everyday scenarios with recorded sheets, because no invariant notices an extra request, flush,
 * wait or log event. A file in `cost-sheets/` has a script, `----` and the sheet, which `-u` records.
 *
 * The first 15 seconds of a script are its set-up. The sheet covers the time from then to `run until`.
 */
import { readdirSync, readFileSync } from "node:fs";
import { fileURLToPath } from "node:url";
import { expect, test } from "vitest";
import { keyedPrng, type Prng } from "../../kernel/core/base/prng.ts";
import { createFastCrypto } from "../../sim/cli/workers/fast-crypto.ts";
import { kernelCast } from "../../sim/runner/protocols/kernel-protocol.ts";
import { runScript } from "../../sim/runner/run.ts";
import { parseScript } from "../../sim/scenarios/script/parse-script.ts";
import { createCrypto } from "../../sim/world/determinism/cached-crypto.ts";
import type { RandomStreams } from "../../sim/world/hosts/random-streams.ts";
import { SECOND } from "../../sim/world/hosts/timeline.ts";
import { createCostMeter } from "./support/cost-meter.ts";

const DIRECTORY = fileURLToPath(new URL("./cost-sheets/", import.meta.url));
const SEPARATOR = "----\n";
const SET_UP_MICROS = 15 * SECOND;
const crypto = createCrypto(await createFastCrypto());

/** Gives each kind of call a constant latency, so that one extra call does not change the latencies of all later ones. */
const next = (): Prng => keyedPrng("cost");
const NO_JITTER: RandomStreams = { next, source: () => ({ next }), row: () => ({ next }) };

test.each(readdirSync(DIRECTORY))("the scenario in %s has its recorded cost", async (name) => {
  const [text = ""] = readFileSync(DIRECTORY + name, "utf8").split(SEPARATOR);
  const parsed = parseScript(`seed 1\n${text}link *>* delay=1ms..1ms\n`);
  if (!parsed.ok) throw new Error(`line ${parsed.line - 1}: ${parsed.what}`);
  let now = (): number => 0;
  const end = Math.max(...parsed.script.lines.map(({ at }) => at));
  const meter = createCostMeter(() => now(), SET_UP_MICROS, end);
  const { failure, idle } = runScript(parsed.script, kernelCast, {
    crypto,
    counted: true,
    observer: meter,
    built({ draws, timeline }) {
      Object.assign(draws, NO_JITTER);
      now = () => timeline.now();
    },
  });
  expect({ failure, idle }).toEqual({ failure: null, idle: [] });
  await expect(text + SEPARATOR + meter.print()).toMatchFileSnapshot(DIRECTORY + name);
});
