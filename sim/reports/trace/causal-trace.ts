/**
 * Explains a failure as a causal trace: the events that happened before it, in Lamport's sense, at the host that
 * violated the invariant.
 *
 * An event has two direct causes: the event that triggered it, and the previous event at the same host. Events with no
 * causal path to the failure are omitted. A failure of liveness is about events that did not happen, so its trace covers
 * every host.
 */
import type { Effect } from "../../../kernel/boundary/effect.ts";
import type { Crypto } from "../../world/determinism/cached-crypto.ts";
import type { NetworkFault } from "../../world/network/network.ts";
import { INVARIANTS } from "../../invariants/violation.ts";
import { type RunFailure, runScript } from "../../runner/run.ts";
import { printRoundedTime, type Script } from "../../scenarios/script/script.ts";
import type { ProtocolUnderTest } from "../../runner/protocols/protocol-interface.ts";
import type { TraceStep, TraceNote, TraceListener } from "../../world/determinism/trace.ts";
import type { RunOptions } from "../../runner/run-options.ts";
import { messageLabelOf } from "../recording/message-labels.ts";
import { describeCustomEvent, describeKernelEffect } from "./describe-effect.ts";
import { foldRepeats } from "./fold-repeats.ts";
import { createStateHistory } from "./state-history.ts";
import type { CausalTraceLine, Description } from "./trace-line.ts";

type TraceItem =
  | { readonly kind: "moment"; readonly moment: TraceStep }
  | { readonly kind: "note"; readonly note: TraceNote };

export type CausalTrace = {
  /** The lines of the trace, in chronological order. */
  readonly sentences: readonly CausalTraceLine[];
  /** The code and description of the violated invariant. */
  readonly verdict: string;
  /** IDs of all events and faults that causally precede the failure, including those that have no line. */
  readonly past: ReadonlySet<number>;
  /** For a failure of liveness, a table with one row for each server. Otherwise it is empty. */
  readonly finalState: readonly string[];
  /** For a failure of liveness, the change since which the servers have differed. */
  readonly divergence: CausalTraceLine | null;
};

/** Observes a run, and afterwards explains its failure. Its other fields are options of that run. */
export type CausalTracer = Required<Pick<RunOptions, "observer" | "witness">> & {
  readonly reader: TraceListener;
  readonly onNetworkFault: (fault: NetworkFault, cause: number) => void;
  explain(failure: RunFailure): CausalTrace;
};

/** Runs a script and returns the lines of its causal trace, or an empty list if it passes. */
export function explainFailure(
  script: Script,
  protocol: ProtocolUnderTest,
  crypto: Crypto,
): readonly string[] {
  const tracer = createCausalTracer(protocol.speaks);
  const { failure } = runScript(script, protocol, { crypto, ...tracer });
  return failure === null ? [] : formatCausalTrace(tracer.explain(failure), failure);
}

export function formatCausalTrace(
  {
    sentences,
    verdict,
    finalState,
  }: Pick<CausalTrace, "verdict" | "finalState"> & {
    readonly sentences: readonly Pick<CausalTraceLine, "time" | "text">[];
  },
  failure: RunFailure,
): readonly string[] {
  const lines = [...sentences, { time: failure.time, text: verdict }];
  return [...lines.map(({ time, text }) => `${printRoundedTime(time).padStart(8)}  ${text}`), ...finalState];
}

/**
 * Creates a tracer that explains a run's failure. `isKernelProtocol` is true for Ciruela's kernel, and false for a
 * custom protocol.
 */
export function createCausalTracer(isKernelProtocol = true): CausalTracer {
  const itemsById = new Map<number, TraceItem>();
  const previousAtHost = new Map<number, number>(); // maps an event to the previous one at its host
  const lastAt = new Map<string, number>();
  const networkFaults: { readonly fault: NetworkFault; readonly time: number; readonly cause: number }[] = [];
  const history = createStateHistory();
  let now = 0;
  const add = (id: number, host: string | null, each: TraceItem): void => {
    itemsById.set(id, each);
    if (host === null) return;
    const last = lastAt.get(host);
    if (last !== undefined) previousAtHost.set(id, last);
    lastAt.set(host, id);
  };
  return {
    observer: history.observer,
    witness: history.witness,
    reader: {
      moment(moment) {
        now = moment.time;
        add(moment.id, moment.host, { kind: "moment", moment: withCopiedFrames(moment) });
      },
      note(note) {
        now = note.time;
        add(note.id, note.host, { kind: "note", note });
      },
      file(id, path) {
        const each = itemsById.get(id);
        if (each?.kind !== "note") return;
        const text = `${each.note.text} (affects ${JSON.stringify(path)})`;
        itemsById.set(id, { kind: "note", note: { ...each.note, text } });
      },
    },
    onNetworkFault: (fault, cause) => void networkFaults.push({ fault, time: now, cause }),
    explain(failure) {
      history.explainNamedFile(failure);
      const ending = isKernelProtocol ? history.endingOf(failure) : null;
      const host = ending === null ? failure.host : null;
      const past = causalPastOf(host, lastAt, itemsById, previousAtHost);
      const images = nameImages(itemsById);
      const describeEffect = isKernelProtocol
        ? (of: string, effect: Effect) => describeKernelEffect(of, effect, images)
        : describeCustomEvent;
      const eventLines = [...past]
        .filter((id) => !repeatsScriptLine(itemsById.get(id), itemsById.get(id - 1)))
        .flatMap((id) => describeItem(id, itemsById.get(id), describeEffect));
      const stateLines = history.lines.filter(
        (line) => line.host === host || past.has(line.id) || host === null,
      );
      const inOrder = [
        ...summariseMessages(past, itemsById),
        ...eventLines,
        ...stateLines,
        ...summariseNetworkFaults(networkFaults, host),
      ].toSorted((a, b) => a.time - b.time || a.id - b.id);
      return {
        sentences: foldRepeats(inOrder),
        verdict: formatVerdict(failure),
        past,
        finalState: ending?.table ?? [],
        divergence: ending?.divergence ?? null,
      };
    },
  };
}

/**
 * Returns true if a trace item only logs a crash, start, pause or resume that the preceding script line already
 * describes.
 */
function repeatsScriptLine(each: TraceItem | undefined, before: TraceItem | undefined): boolean {
  if (each?.kind !== "note" || before?.kind !== "note" || each.note.time !== before.note.time) return false;
  const [, action] = /^((?:crash|start|pause|resume) \w+)(?: \w+)?$/.exec(each.note.text) ?? [];
  return action !== undefined && `${before.note.text} `.startsWith(`${action} `);
}

/**
 * Returns the causal past of the host's last event, or of all hosts' last events if `host` is null. It includes every
 * script line that names the host or `*`, because a line such as `cut n1 n2` affects `n2` by preventing events.
 */
function causalPastOf(
  host: string | null,
  lastAt: ReadonlyMap<string, number>,
  itemsById: ReadonlyMap<number, TraceItem>,
  previousAtHost: ReadonlyMap<number, number>,
): ReadonlySet<number> {
  const end = host === null ? undefined : lastAt.get(host);
  const open = end === undefined ? [...lastAt.values()] : [end];
  const past = new Set<number>();
  for (let id = open.pop(); id !== undefined; id = open.pop()) {
    if (past.has(id)) continue;
    past.add(id);
    const each = itemsById.get(id);
    const cause = each?.kind === "note" ? each.note.cause : (each?.moment.cause ?? 0);
    const previous = previousAtHost.get(id);
    if (cause > 0) open.push(cause);
    if (previous !== undefined) open.push(previous);
  }
  const namesHost = ({ text }: TraceNote): boolean =>
    text.split(/[ ,>=/]/).some((word) => word === host || word === "*");
  for (const [id, each] of itemsById) if (each.kind === "note" && namesHost(each.note)) past.add(id);
  return past;
}

/** Maps each image ID to a readable name, such as "the image of c1", after the client that first signed it. */
function nameImages(itemsById: ReadonlyMap<number, TraceItem>): ReadonlyMap<string, string> {
  const images = new Map<string, string>();
  for (const each of itemsById.values()) {
    if (each.kind !== "moment") continue;
    for (const effect of each.moment.effects) {
      if (effect.kind !== "trace" || effect.mark !== "signing") continue;
      const image = String(effect.fields["image"]);
      if (!images.has(image)) images.set(image, `the image of ${each.moment.host}`);
    }
  }
  return images;
}

function describeItem(
  id: number,
  each: TraceItem | undefined,
  describeEffect: (host: string, effect: Effect) => Description | null,
): readonly CausalTraceLine[] {
  if (each === undefined) return [];
  if (each.kind === "note") return [{ id, time: each.note.time, hit: false, text: `* ${each.note.text}` }];
  const { host, effects, time } = each.moment;
  return effects
    .flatMap((effect) => describeEffect(host, effect) ?? [])
    .map((description) => ({ id, time, hit: false, ...description }));
}

/**
 * Summarises the messages that led to the failure: one line per type and pair of hosts, with a count and the last
 * arrival.
 */
function summariseMessages(
  past: ReadonlySet<number>,
  itemsById: ReadonlyMap<number, TraceItem>,
): readonly CausalTraceLine[] {
  const groups = new Map<string, { time: number; last: number; id: number; count: number }>();
  for (const id of past) {
    const each = itemsById.get(id);
    if (each?.kind !== "moment") continue;
    const { event, host, cause, time } = each.moment;
    if (event.kind !== "datagram" && event.kind !== "frame") continue;
    const sender = itemsById.get(cause);
    if (sender?.kind !== "moment" || sender.moment.host === host) continue;
    const name = `${sender.moment.host} sends ${messageLabelOf(event.kind, event.bytes)} to ${host}`;
    const known = groups.get(name);
    if (known === undefined) groups.set(name, { time, last: time, id, count: 1 });
    else {
      known.count += 1;
      known.last = Math.max(known.last, time);
      if (id < known.id) Object.assign(known, { time, id });
    }
  }
  return Array.from(groups, ([name, { time, last, id, count }]) => ({
    text: count === 1 ? name : `${name}, ${count} times until ${printRoundedTime(last)}`,
    time,
    id,
    hit: false,
  }));
}

const NETWORK_FAULT_PHRASES: Readonly<Record<NetworkFault["kind"], string>> = {
  cut: "is blocked by the partition",
  off: "is sent to a host that is down",
  loss: "is lost",
  burst: "is lost in a burst",
  tail: "is heavily delayed",
  dup_old: "arrives again minutes later",
  silent: "times out",
  dup: "arrives twice",
  corrupt: "arrives damaged",
  mtu: "exceeds the MTU and is dropped",
  queue: "is dropped by a full queue",
  flip: "arrives damaged",
  held: "is held by the partition",
  retransmit: "is lost and retransmitted",
};

/** Summarises the network faults that hit messages to or from the failed host. */
function summariseNetworkFaults(
  networkFaults: readonly { readonly fault: NetworkFault; readonly time: number; readonly cause: number }[],
  host: string | null,
): readonly CausalTraceLine[] {
  const found = new Map<string, { time: number; id: number; count: number }>();
  for (const { fault, time, cause } of networkFaults) {
    const { kind, what, from, to, bytes } = fault;
    if (host !== null && from.name !== host && to.name !== host) continue;
    const name = `${messageLabelOf(what, bytes)} from ${from.name} to ${to.name} ${NETWORK_FAULT_PHRASES[kind]}`;
    const known = found.get(name);
    if (known === undefined) found.set(name, { time, id: cause, count: 1 });
    else known.count += 1;
  }
  return Array.from(found, ([name, { time, id, count }]) => ({
    text: count === 1 ? `! ${name}` : `! ${name}, ${count} times in total`,
    time,
    id,
    hit: true,
  }));
}

function formatVerdict({ code, detail }: RunFailure): string {
  return `Invariant violated: ${code} (${INVARIANTS[code]}): ${detail.replace(/^\w+: /, "")}`;
}

/** The tracer decodes frames after the run, when the host may have given up their buffers. */
function withCopiedFrames(moment: TraceStep): TraceStep {
  const { event, effects } = moment;
  return {
    ...moment,
    event: event.kind === "frame" ? { ...event, bytes: new Uint8Array(event.bytes) } : event,
    effects: effects.map((each) =>
      each.kind === "send_frame" ? { ...each, bytes: new Uint8Array(each.bytes) } : each,
    ),
  };
}
