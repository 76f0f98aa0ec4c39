/**
 * Keeps the scripts that reach a change, and chooses which one to vary next.
 *
 * Each probe keeps a sample of the scripts that have reached it. A choice starts at a probe of a changed line, and prefers
 * those that few runs have reached or aimed at. If no run has reached it, the nearest probe that has scripts stands in.
 *
 * A variation joins a full sample only if it has done something new. Otherwise, the descendants of one script would soon
 * displace all others.
 */
import type { Random } from "../../scenarios/generators/generator-context.ts";
import type { Probe } from "./line-probes.ts";
import type { ProbeHits } from "./worker-protocol.ts";

export type CorpusEntry = {
  readonly script: string;
  /** The seed whose world the script has, or null for a script from elsewhere. */
  readonly world: number | null;
  readonly isVariation: boolean;
  /** The CPU time of its run. */
  readonly seconds: number;
};

export type ScriptCorpus = {
  add(entry: CorpusEntry, hits: ProbeHits): void;
  isEmpty(): boolean;
  /** Returns null if the corpus is empty. */
  choose(): CorpusEntry | null;
};

type Target = {
  readonly probe: Probe;
  readonly sample: CorpusEntry[];
  /** The number of runs that have reached the probe, and of those among them that were no variations. */
  runs: number;
  originals: number;
  /** The number of variations that were chosen for it. */
  attempts: number;
  /** One bit for each magnitude of its execution count that has occurred. */
  magnitudes: number;
};

const SAMPLE_MAX = 48;

export function createScriptCorpus(probes: readonly Probe[], { below, pick }: Random): ScriptCorpus {
  const targets = probes.map(
    (probe): Target => ({ probe, sample: [], runs: 0, originals: 0, attempts: 0, magnitudes: 0 }),
  );
  const reachedFiles = new Set<string>();
  let loaded = "";

  function nearestReached(at: number): Target | undefined {
    const isUsable = (target: Target | undefined): boolean =>
      target !== undefined && target.probe.file === probes[at]?.file && target.runs > 0;
    for (let distance = 0; distance < targets.length; distance++) {
      const found = [targets[at - distance], targets[at + distance]].find(isUsable);
      if (found !== undefined) return found;
    }
    return undefined;
  }

  function weightOf({ probe, runs, attempts }: Target, at: number): number {
    const isLoadOnly = runs === 0 && loaded.charCodeAt(at) > 0;
    if (isLoadOnly || !reachedFiles.has(probe.file)) return 0;
    // The context matters only if the changed lines themselves have no code, as after a deletion at the end of a block.
    return (probe.isChanged ? 1 : 1e-9) / (1 + runs + attempts) ** 2;
  }

  return {
    add(entry, { atLoad, inRun }) {
      loaded = atLoad;
      const bitAt = (at: number): number => (inRun.charCodeAt(at) === 0 ? 0 : 1 << inRun.charCodeAt(at));
      const isNew = targets.some(({ magnitudes }, at) => (bitAt(at) & ~magnitudes) !== 0);
      for (const [at, target] of targets.entries()) {
        if (bitAt(at) === 0) continue;
        if (target.runs === 0) reachedFiles.add(target.probe.file);
        const { sample } = target;
        const isNewHere = (bitAt(at) & ~target.magnitudes) !== 0;
        target.runs += 1;
        target.originals += Number(!entry.isVariation);
        target.magnitudes |= bitAt(at);
        if (sample.length < SAMPLE_MAX) {
          if (!entry.isVariation || isNew || sample.length < SAMPLE_MAX / 4) sample.push(entry);
        } else if (isNewHere || (!entry.isVariation && below(target.originals) < SAMPLE_MAX))
          sample[below(SAMPLE_MAX)] = entry;
      }
    },
    isEmpty: () => reachedFiles.size === 0,
    choose() {
      const weights = targets.map(weightOf);
      let rest = (weights.reduce((sum, weight) => sum + weight, 0) * below(2 ** 30)) / 2 ** 30;
      const at = weights.findIndex((weight) => weight > 0 && (rest -= weight) <= 0);
      const [target, source] = [targets[at], nearestReached(at)];
      if (target === undefined || source === undefined) return null;
      target.attempts += 1;
      // Of two scripts, prefer the one that runs faster.
      const first = pick(...source.sample);
      const second = pick(...source.sample);
      return first.seconds <= second.seconds ? first : second;
    },
  };
}
