/**
 * The trace of a run: a rolling hash of every event and effect, in order.
 *
 * Two runs with equal digests behaved identically. The most recent steps are retained for failure reports.
 */
import { assert } from "../../../kernel/core/base/assert.ts";
import type { Effect } from "../../../kernel/boundary/effect.ts";
import type { Event } from "../../../kernel/boundary/event.ts";
import { createRollingHash } from "./rolling-hash.ts";
import { type InspectableState, stateDigest } from "./state-digest.ts";
import { hashString } from "./string-hash.ts";
import { MachineFailure } from "../hosts/machine-failure.ts";
import type { Timeline } from "../hosts/timeline.ts";

/** One step of a state machine: an event and the effects that it produced. */
export type TraceStep = {
  /** Sequence number of the step, starting at 1. */
  readonly step: number;
  /** Virtual time in microseconds. */
  readonly time: number;
  readonly host: string;
  readonly event: Event;
  readonly effects: readonly Effect[];
  /** ID of the event or fault that caused this step. Events and notes share one ID sequence. */
  readonly cause: number;
  readonly id: number;
};

/** A trace entry that is not a state machine event, such as a fault, a process start or a power cut. */
export type TraceNote = {
  readonly id: number;
  readonly cause: number;
  readonly time: number;
  readonly text: string;
  readonly host: string | null;
};

/** Callbacks that receive every step and note of the trace, in order. They must not modify anything. */
export type TraceListener = {
  readonly moment?: (moment: TraceStep, hash: number) => void;
  /**
   * Called after each event, before `moment`, if the state machine exposes its state. The digest is computed lazily,
   * because it takes longer than most events.
   */
  readonly state?: (digest: () => number, state: InspectableState) => void;
  readonly note?: (note: TraceNote) => void;
  /** Receives the path of the file that the fault with this ID has affected. */
  readonly file?: (id: number, path: string) => void;
};

export type Trace = {
  /**
   * Records a step of a state machine. Its `state` after the step is added to the trace hash only if `includeState` is
   * true.
   */
  record(
    host: string,
    event: Event,
    effects: readonly Effect[],
    state?: InspectableState | null,
    includeState?: boolean,
  ): TraceStep;
  /** Records an entry that is not a state machine event, optionally for one host, and returns its ID. */
  note(text: string, host?: string): number;
  /** Names the file that the latest fault has affected, for explanations. The digest does not include it. */
  nameFile(path: string): void;
  /** Adds a plain value to the digest, such as a snapshot of a server's state. */
  absorb(value: unknown): void;
  /** Returns the hash of the whole run so far as 32 hex digits. */
  digest(): string;
  steps(): number;
  /** Makes every step after this many throw a `MachineFailure`. */
  limitSteps(max: number): void;
  /** Returns the most recent steps, oldest first. */
  recent(): readonly TraceStep[];
};

const RECENT_STEPS_MAX = 200;

/**
 * @param isHashed false for a trace that only counts events and notifies no listener, for runs that are never compared.
 *   With a thousand servers, hashing each block sent to each server takes a sixth of the run time.
 */
export function createTrace(timeline: Timeline, listener: TraceListener = {}, isHashed = true): Trace {
  const [hash, reader] = [createRollingHash(), isHashed ? listener : {}];
  let steps = 0;
  let stepsMax = Infinity;
  let ids = 0;
  let recent: TraceStep[] = [];

  return {
    record(host, event, effects, state = null, includeState = false) {
      steps += 1;
      ids += 1;
      const time = timeline.now();
      const moment: TraceStep = { step: steps, time, host, event, effects, cause: timeline.cause(), id: ids };
      timeline.setCause(ids);
      if (steps > stepsMax)
        throw new MachineFailure(
          host,
          formatTraceStep(moment),
          `the run exceeds its limit of ${stepsMax} events, which suggests a livelock`,
        );
      if (!isHashed) return (recent[0] = moment);
      hash.number(time);
      hash.text(host);
      hash.plain(canonicalEvent(event));
      hash.plain(effects);
      if (state !== null) {
        if (includeState) hash.number(stateDigest(state));
        reader.state?.(() => stateDigest(state), state);
      }
      reader.moment?.(moment, hash.short());
      recent.push(moment);
      if (recent.length >= 2 * RECENT_STEPS_MAX) recent = recent.slice(-RECENT_STEPS_MAX);
      return moment;
    },
    note(text, host) {
      ids += 1;
      const time = timeline.now();
      reader.note?.({ id: ids, cause: timeline.cause(), time, text, host: host ?? null });
      timeline.setCause(ids);
      hash.number(time);
      hash.text(text);
      return ids;
    },
    nameFile: (path) => reader.file?.(ids, path),
    absorb: (value) => hash.plain(value),
    digest() {
      assert(isHashed, "a counting trace has no digest");
      return hash.digest();
    },
    steps: () => steps,
    limitSteps(max) {
      stepsMax = max;
    },
    recent: () => recent.slice(-RECENT_STEPS_MAX),
  };
}

/**
 * Returns the form of an event that is hashed. A peer file is a set, so the order of its lines must not affect the
 * digest.
 */
function canonicalEvent(event: Event): unknown {
  if (event.kind !== "peers_resolved") return event;
  const { kind, peers } = event;
  let sum = 0;
  for (const { address, name } of peers)
    sum = (sum + Math.imul(hashString(address).high ^ 0x27d4eb2f, hashString(name).low | 1)) | 0;
  return { kind, count: peers.length, sum };
}

/** Formats a step for humans, truncating long values and showing only the length of binary data. */
export function formatTraceStep({
  step,
  time,
  host,
  event,
  effects,
}: Omit<TraceStep, "cause" | "id">): string {
  const lines = [`${step} ${(time / 1000).toFixed(3)}ms ${host} < ${formatBriefly(event)}`];
  for (const effect of effects) lines.push(`    > ${formatBriefly(effect)}`);
  return lines.join("\n");
}

function formatBriefly(value: { readonly kind: string }): string {
  const fields = Object.entries(value).filter(([key]) => key !== "kind");
  return [value.kind, ...fields.map(([key, each]) => `${key}=${formatValue(each)}`)].join(" ");
}

function formatValue(value: unknown): string {
  if (value instanceof Uint8Array) {
    // Print ASCII payloads as text, because user-defined protocols may send text messages.
    const isText = value.length > 0 && value.every((byte) => byte >= 0x20 && byte < 0x7f);
    return isText
      ? `"${formatValue(String.fromCharCode(...value.subarray(0, 41)))}"`
      : formatByteCount(value);
  }
  if (typeof value === "string") return value.length > 40 ? `${value.slice(0, 40)}...` : value;
  if (typeof value !== "object" || value === null) return String(value);
  const text = JSON.stringify(value, (_key, each: unknown) =>
    each instanceof Uint8Array ? formatByteCount(each) : each,
  );
  return text.length > 160 ? `${text.slice(0, 160)}...` : text;
}

function formatByteCount(bytes: Uint8Array): string {
  try {
    return `<${bytes.subarray().length} bytes>`;
  } catch {
    return "<transferred>"; // The buffer has been detached since the step.
  }
}
