/**
 * The registry of fuzz targets and their stored corpora. Each target checks that its parser returns a value or a known
 * error code and, where applicable, that values round-trip.
 */
import { readdirSync, readFileSync } from "node:fs";
import { fileURLToPath } from "node:url";
import type { FuzzTarget } from "./engine.ts";

export const FUZZER_DIRECTORY = fileURLToPath(new URL("./", import.meta.url));

/** Targets are loaded lazily, so that coverage collection starts before the code under test is loaded. */
const TARGETS: Readonly<Record<string, () => Promise<FuzzTarget>>> = {
  cbor: async () => (await import("./targets/cbor.ts")).cbor,
  frames: async () => (await import("./targets/wire-messages.ts")).frames,
  gossip: async () => (await import("./targets/wire-messages.ts")).gossip,
  state: async () => (await import("./targets/state-files.ts")).state,
  index: async () => (await import("./targets/index-parser.ts")).index,
  difference: async () => (await import("./targets/index-parser.ts")).difference,
  deltas: async () => (await import("./targets/block-deltas.ts")).deltas,
  yaml: async () => (await import("./targets/config-and-keys.ts")).yaml,
  keys: async () => (await import("./targets/config-and-keys.ts")).keys,
};
/** Deliberately broken targets, which prove that the fuzzer finds crashes, slow inputs and infinite loops. */
const BROKEN_TARGETS: typeof TARGETS = {
  "planted-crash": async () => (await import("./targets/deliberately-broken.ts")).plantedCrash,
  "planted-slow": async () => (await import("./targets/deliberately-broken.ts")).plantedSlow,
  "planted-loop": async () => (await import("./targets/deliberately-broken.ts")).plantedLoop,
};

export const TARGET_NAMES = Object.keys(TARGETS);
export const BROKEN_TARGET_NAMES = Object.keys(BROKEN_TARGETS);

export async function loadTarget(name: string): Promise<FuzzTarget | null> {
  const load = TARGETS[name] ?? BROKEN_TARGETS[name];
  return load === undefined ? null : load();
}

export function corpusDirectory(name: string): string {
  return `${FUZZER_DIRECTORY}corpus/${name}`;
}

/** Returns the stored corpus of a target, sorted by file name. */
export function corpusOf(name: string): readonly { readonly file: string; readonly input: Uint8Array }[] {
  let files: readonly string[];
  try {
    files = readdirSync(corpusDirectory(name)).toSorted((a, b) => (a < b ? -1 : 1));
  } catch {
    return []; // The target has no corpus directory.
  }
  return files.map((file) => ({
    file,
    input: Uint8Array.from(readFileSync(`${corpusDirectory(name)}/${file}`)),
  }));
}
