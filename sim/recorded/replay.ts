/**
 * Replays a server's recording against the current kernel, and compares the effects of each step with the recorded
 * ones.
 *
 * Each snapshot in the recording replaces the replayed state, so a divergence lasts only until the next snapshot.
 */
import { DEFAULT_LIMITS, DEFAULT_SETTINGS } from "../../kernel/config.ts";
import type { Effect } from "../../kernel/effect.ts";
import type { Event } from "../../kernel/event.ts";
import type { Now } from "../../kernel/ids.ts";
import { createNode, type NodeState, step } from "../../kernel/node.ts";
import { type Ended, nothingBefore, readItems, sumOfEffects } from "../../kernel/recording.ts";
import { OPEN } from "../../kernel/security.ts";

/** Returns the chunks of a recording in order. Each call starts again from the beginning. */
export type Parts = () => Iterable<Uint8Array>;

export type Step = {
  /** Step number, starting at 1. */
  readonly number: number;
  readonly now: Now;
  readonly event: Event;
  /** The effects that the current kernel produces. The list is empty if it throws. */
  readonly effects: readonly Effect[];
  readonly node: NodeState;
};

export type Replayed = {
  readonly steps: number;
  readonly first: Now | null;
  readonly last: Now | null;
  /** The error with which the recorded server exited, if any. */
  readonly ended: Ended | null;
  /** True if the recorded server crashed in the middle of its last step. */
  readonly endedInStep: boolean;
  /** The error that the current kernel throws, and the step at which it does so. */
  readonly failed: { readonly error: string; readonly step: number } | null;
  /** The steps whose effects differ from the recording, up to the first failure. */
  readonly divergentSteps: readonly number[];
};

const DIFFERENT_MAX = 1_000;

export function replay(parts: Parts, look: (step: Step) => void = () => {}): Replayed {
  const before = nothingBefore();
  const different: number[] = [];
  let node: NodeState | null = null;
  let steps = 0;
  let first: Now | null = null;
  let last: Now | null = null;
  let ended: Ended | null = null;
  let failed: Replayed["failed"] = null;
  let wentOn = false;
  let effects: readonly Effect[] | null = null;
  for (const part of parts()) {
    for (const item of readItems(part, before)) {
      if (item.kind === "ended") ended = { error: item.error, at: item.at };
      else if (failed !== null) wentOn = true;
      if (failed !== null) continue;
      if (item.kind === "snapshot") node = upToDate(item.node, item.now);
      if (item.kind === "outcome" && effects !== null) {
        if (sumOfEffects(effects) !== item.sum && different.length < DIFFERENT_MAX) different.push(steps);
        effects = null;
      }
      if (item.kind !== "event" || node === null) continue;
      const { event, now } = item;
      steps += 1;
      first ??= now;
      last = now;
      try {
        effects = step(node, event, now);
      } catch (error) {
        failed = { error: error instanceof Error ? error.message : String(error), step: steps };
      }
      look({ number: steps, now, event, effects: effects ?? [], node });
    }
  }
  const endedInStep = ended !== null && (effects !== null || (failed !== null && !wentOn));
  return { steps, first, last, ended, endedInStep, failed, divergentSteps: different };
}

/** Upgrades a snapshot from an earlier release by giving missing fields their initial values. */
function upToDate(recorded: NodeState, now: Now): NodeState {
  const node = withParts(recorded);
  const config = {
    ...node.config,
    security: node.config.security ?? OPEN,
    settings: { ...DEFAULT_SETTINGS, ...node.config.settings },
    limits: { ...DEFAULT_LIMITS, ...node.config.limits },
  };
  const fresh = createNode(config, "", now);
  const view = { ...fresh.gossip.view, ...node.gossip.view };
  const known = { ...node, config, gossip: { ...node.gossip, view } };
  return completed(fresh, known) as NodeState;
}

/** Moves fields that earlier releases stored at the top level of the state into the modules that now own them. */
function withParts(node: NodeState & Partial<Life & Pick<TrustState, "keys">>): NodeState {
  const { prng, operations, keys, ...parts } = node;
  if (prng === undefined || operations === undefined || keys === undefined) return node;
  return { ...parts, runtime: { ...parts.runtime, prng, operations }, auth: { ...parts.auth, keys } };
}
type Life = NodeState["runtime"];
type TrustState = NodeState["auth"];

/** Fills in the fields that only `fresh` has, at the top level and one level down. */
function completed(fresh: object, known: object): object {
  const out: Record<string, unknown> = { ...fresh, ...known };
  for (const [name, part] of Object.entries(fresh) as [string, unknown][]) {
    const own = out[name];
    if (isPlain(part) && isPlain(own)) out[name] = { ...part, ...own };
  }
  return out;
}

function isPlain(value: unknown): value is object {
  return typeof value === "object" && value !== null && Object.getPrototypeOf(value) === Object.prototype;
}
