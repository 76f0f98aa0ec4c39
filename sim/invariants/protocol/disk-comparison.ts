/** Helpers for the invariants that compare what a server tells the outside with its disk: when to look, and what it may say. */
import { serves } from "../../model/configuration.ts";
import { imageOf, isOlder } from "../../model/facts.ts";
import type { Model } from "../../model/model.ts";
import { runningStateOf } from "../../runner/observation/inspect-server.ts";
import type { Host } from "../../world/hosts/host-types.ts";
import type { Invariant } from "../invariant.ts";
import { getOrCreate } from "../tables.ts";

const SAMPLE_INTERVAL_MICROS = 1_000_000;
const SAMPLED_FACTS: readonly string[] = [
  "tree_changed",
  "downloading",
  "committed",
  "removed",
  "damage_reported",
];

/**
 * Returns true if a server may report that it serves an image. A report lags behind the disk: the server learns of its own
 * switch or removal when that has ended, and of another program's change at its next start or when it reports damage.
 * `scrubbed.ts` limits that last delay.
 */
export function mayReportAsServed(model: Model, host: string, path: string, image: string): boolean {
  const { tree, history, committedAt, removed, removing } = model.replica(host, path);
  if (imageOf(tree) === image) return true;
  if (hasReportedPresentTree(model, host, path) || (removing?.image === image && !isOlder(removed, removing)))
    return false;
  // Another program may take a new tree away before its commit has ended.
  const isRecorded = model.env.records(host, path).committed?.image === image;
  const since = Math.max(model.host(host).startedAt + 1, isRecorded ? 0 : committedAt);
  return history.some((each, at) => imageOf(each.tree) === image && (history[at + 1]?.at ?? 0) >= since);
}

/** Returns true if the server has reported damage since the tree last changed. A lost index is reported without a look at the tree. */
export function hasReportedPresentTree(model: Model, host: string, path: string): boolean {
  const { isDamageKnown, damageReportedAt, history } = model.replica(host, path);
  return (
    isDamageKnown && damageReportedAt >= (history.at(-1)?.at ?? 0) && !model.isImpaired(host, "index_damaged")
  );
}

/** Returns true if the disk has the image that the server's state file names, with or without bit rot. */
export function hasRecordedTree(model: Model, host: string, path: string): boolean {
  const { committed } = model.env.records(host, path);
  return committed !== null && imageOf(model.replica(host, path).tree) === committed.image;
}

export function describeDisk(model: Model, host: string, path: string): string {
  const { tree } = model.replica(host, path);
  if (tree.kind === "image") return model.describe(path, tree.image);
  return tree.kind === "absent" ? "nothing" : `a ${tree.kind} tree`;
}

/**
 * Calls `check` for a path of a running server after each step that may have changed it, after a start, and every second
 * while its tree differs from its state file. Rendering the pages after every step would dominate the cost of a run.
 */
export function samplePaths(
  model: Model,
  check: (server: Host, path: string) => void,
): Required<Pick<Invariant, "onFact" | "onStep">> & {
  readonly sampleSoon: (host: string, path: string) => void;
} {
  const due = new Map<string, Set<string>>();
  const nextSampleAt = new Map<string, number>();
  const dueAt = (host: string): Set<string> => getOrCreate(due, host, () => new Set());

  function addDoubtfulPaths(host: string): void {
    nextSampleAt.set(host, model.env.now() + SAMPLE_INTERVAL_MICROS);
    for (const [path, { version, history }] of model.host(host).replicas)
      if (version === null && history.length > 0 && model.env.records(host, path).committed !== null)
        dueAt(host).add(path);
  }

  return {
    sampleSoon: (host, path) => void dueAt(host).add(path),
    onFact(fact) {
      if (fact.kind === "recovered") for (const path of model.signatures.keys()) dueAt(fact.host).add(path);
      if ("path" in fact && SAMPLED_FACTS.includes(fact.kind)) dueAt(fact.host).add(fact.path);
    },
    onStep(server, { event }) {
      const host = server.name;
      if (!model.servers.has(host)) return;
      if (event.kind === "wake" && model.env.now() >= (nextSampleAt.get(host) ?? 0)) addDoubtfulPaths(host);
      const paths = due.get(host);
      if (paths === undefined || runningStateOf(server) === null) return;
      due.delete(host);
      // During a reload, the server still has an earlier configuration, in which the path may be a base directory.
      const configs = model.configsSince(host, model.env.now());
      for (const path of paths)
        if (configs.every((config) => serves(config, path))) check(server, path);
        else if (serves(model.config(host), path)) dueAt(host).add(path);
    },
  };
}
