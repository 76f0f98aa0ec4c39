/**
 * Explains a failure as a causal trace: the events that happened before it, in Lamport's sense, at the host that
 * violated the invariant.
 *
 * An event has two direct causes: the event that triggered it, and the previous event at the same host. Events with no
 * causal path to the failure are omitted.
 */
import type { Effect } from "../../../kernel/boundary/effect.ts";
import type { Crypto } from "../../world/determinism/cached-crypto.ts";
import type { NetworkFault } from "../../world/network/network.ts";
import { INVARIANTS } from "../../invariants/violation.ts";
import { type RunFailure, runScript } from "../../runner/run.ts";
import { printRoundedTime, type Script } from "../../scenarios/script/script.ts";
import type { ProtocolUnderTest } from "../../runner/protocols/protocol-interface.ts";
import type { TraceStep, TraceNote, TraceListener } from "../../world/determinism/trace.ts";
import { abbreviateIds } from "../recording/flatten-state.ts";
import { messageLabelOf } from "../recording/message-labels.ts";

type TraceItem =
  | { readonly kind: "moment"; readonly moment: TraceStep }
  | { readonly kind: "note"; readonly note: TraceNote };

/** One line of a causal trace. */
export type CausalTraceLine = {
  /** Simulated time, in microseconds. */
  readonly time: number;
  /**
   * ID of the event or fault that the line describes. For a network fault, the ID of the event that sent the message.
   */
  readonly id: number;
  /** True if the line describes a message that a network fault affected. */
  readonly hit: boolean;
  readonly text: string;
};

export type CausalTrace = {
  /** The lines of the trace, in chronological order. */
  readonly sentences: readonly CausalTraceLine[];
  /** The code and description of the violated invariant. */
  readonly verdict: string;
  /** IDs of all events and faults that causally precede the failure, including those that have no line. */
  readonly past: ReadonlySet<number>;
};

/** Observes a run, and afterwards explains its failure. */
export type CausalTracer = {
  readonly reader: TraceListener;
  readonly onNetworkFault: (fault: NetworkFault, cause: number) => void;
  explain(failure: RunFailure): CausalTrace;
};

const CUSTOM_EVENTS_MAX = 4;

const TRACE_EVENT_PHRASES: Readonly<Record<string, string>> = {
  upload_accepted: "accepts",
  upload_refused: "rejects",
  download_started: "starts downloading",
  download_done: "has committed",
  download_aborted: "aborts the download of",
  download_superseded: "cancels the superseded download of",
  download_resting: "backs off after a disk error while downloading",
  download_stalled: "finds no source for",
  block_refused: "receives a corrupt block of",
  block_retried: "retries a block of",
  delta_refused: "rebuilds wrong blocks from a delta for",
  difference_refused: "receives an invalid index delta for",
  index_refused: "receives an invalid index for",
  listing_asked: "requests the listing of",
  image_missing: "has lost",
  image_damaged: "detects damage in",
  disk_failed: "gets a disk error while storing",
  signing: "signs",
  reading_done: "has read",
  reading_failed: "fails to read",
  block_read: "reads a block of",
  block_missed: "fails to read a block of",
  recovered: "has recovered its state from disk",
  last_run_cut: "was not shut down cleanly and verifies its images",
  looks_again: "could not scan all of its disk and will retry",
  start_failed: "cannot start",
  problem: "reports a problem:",
};

/** Runs a script and returns the lines of its causal trace, or an empty list if it passes. */
export function explainFailure(
  script: Script,
  protocol: ProtocolUnderTest,
  crypto: Crypto,
): readonly string[] {
  const tracer = createCausalTracer(protocol.speaks);
  const { failure } = runScript(script, protocol, {
    crypto,
    reader: tracer.reader,
    onNetworkFault: tracer.onNetworkFault,
  });
  return failure === null ? [] : formatCausalTrace(tracer.explain(failure), failure);
}

/** Formats a causal trace, collapsing consecutive identical lines into one. */
export function formatCausalTrace(
  { sentences, verdict }: CausalTrace,
  { time }: RunFailure,
): readonly string[] {
  return [...collapseRepeats(sentences), `${printRoundedTime(time).padStart(8)}  ${verdict}`];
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
  let now = 0;
  const add = (id: number, host: string | null, each: TraceItem): void => {
    itemsById.set(id, each);
    if (host === null) return;
    const last = lastAt.get(host);
    if (last !== undefined) previousAtHost.set(id, last);
    lastAt.set(host, id);
  };
  return {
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
      const past = causalPastOf(failure.host, lastAt, itemsById, previousAtHost);
      const images = nameImages(itemsById);
      const describeEffect = isKernelProtocol
        ? (host: string, effect: Effect) => describeKernelEffect(host, effect, images)
        : describeCustomEvent;
      const all = [...past]
        .filter((id) => !repeatsScriptLine(itemsById.get(id), itemsById.get(id - 1)))
        .toSorted((a, b) => a - b)
        .flatMap((id) => describeItem(id, itemsById.get(id), describeEffect));
      const eventLines = isKernelProtocol ? all : limitRepeats(all);
      const messageLines = summariseMessages(past, itemsById, !isKernelProtocol);
      const faultLines = summariseNetworkFaults(networkFaults, failure.host);
      const sentences = isKernelProtocol
        ? [
            ...describeLastDiskError(itemsById, failure.host, all),
            ...eventLines,
            ...messageLines,
            ...faultLines,
          ]
        : [...messageLines, ...eventLines, ...faultLines];
      const inOrder = sentences.toSorted((a, b) => a.time - b.time || a.id - b.id);
      return { sentences: inOrder, verdict: formatVerdict(failure), past };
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
  describeEffect: (host: string, effect: Effect) => readonly string[],
): readonly CausalTraceLine[] {
  if (each === undefined) return [];
  if (each.kind === "note") return [{ id, time: each.note.time, hit: false, text: `* ${each.note.text}` }];
  const { host, effects, time } = each.moment;
  return effects
    .flatMap((effect) => describeEffect(host, effect))
    .map((text) => ({ id, time, hit: false, text }));
}

function describeCustomEvent(host: string, effect: Effect): readonly string[] {
  if (effect.kind !== "trace") return [];
  const fields = Object.entries(effect.fields).map(
    ([name, value]) =>
      `${name}=${abbreviateIds(typeof value === "string" ? value : (JSON.stringify(value) ?? ""))}`,
  );
  return [[`${host} ${effect.mark}`, ...fields].join(" ")];
}

/**
 * Keeps only the last few occurrences of each trace event per host, because a custom protocol may emit one in every
 * round.
 */
function limitRepeats(sentences: readonly CausalTraceLine[]): readonly CausalTraceLine[] {
  const keyOf = ({ text }: CausalTraceLine): string => text.split(" ", 2).join(" ");
  const left = new Map<string, number>();
  for (const each of sentences) left.set(keyOf(each), (left.get(keyOf(each)) ?? 0) + 1);
  const all = new Map(left);
  return sentences.flatMap((each) => {
    const [count = 0, rest = 0] = [all.get(keyOf(each)), left.get(keyOf(each))];
    left.set(keyOf(each), rest - 1);
    if (each.text.startsWith("* ") || rest < CUSTOM_EVENTS_MAX || count <= CUSTOM_EVENTS_MAX) return [each];
    return rest === CUSTOM_EVENTS_MAX
      ? [{ ...each, text: `${each.text} (after ${count - rest} such marks)` }]
      : [];
  });
}

function describeKernelEffect(
  host: string,
  effect: Effect,
  images: ReadonlyMap<string, string>,
): readonly string[] {
  if (effect.kind === "report") {
    const { report } = effect;
    if (report.type === "received") return [`${host} receives a confirmation from ${report.host}`];
    return report.type === "rejected" ? [`${host} is rejected by ${report.host}: ${report.reason}`] : [];
  }
  if (effect.kind !== "trace") return [];
  const phrase = TRACE_EVENT_PHRASES[effect.mark];
  if (phrase === undefined) return [];
  const { path, image, reason, base, code, what, detail } = effect.fields;
  const about = images.get(String(image)) ?? path ?? image ?? base ?? "";
  const error = [what, reason ?? code, detail].filter((part) => part !== undefined && part !== "").join(": ");
  const parts = [host, phrase, about, error === "" || effect.mark === "problem" ? error : `(${error})`];
  return [parts.filter((part) => part !== "").join(" ")];
}

/** Describes the last failed disk request of the failed host, unless one of the `lines` already has its error. */
function describeLastDiskError(
  itemsById: ReadonlyMap<number, TraceItem>,
  host: string | null,
  lines: readonly CausalTraceLine[],
): readonly CausalTraceLine[] {
  const requests = new Map<number, string>();
  let last: readonly CausalTraceLine[] = [];
  for (const [id, each] of itemsById) {
    if (each.kind !== "moment" || each.moment.host !== host) continue;
    const { event, effects, time } = each.moment;
    // A server looks for the index of every new image on its disk first, so `index_missing` is routine.
    if (event.kind === "disk_done" && !event.result.ok && event.result.code !== "index_missing") {
      const error = `${event.result.code}: ${event.result.detail}`;
      const text = `${host}'s disk request ${requests.get(event.op)} fails (${error})`;
      last = lines.some((line) => line.text.includes(error)) ? [] : [{ id, time, hit: false, text }];
    }
    for (const effect of effects) if (effect.kind === "disk") requests.set(effect.op, effect.request.kind);
  }
  return last;
}

/**
 * Summarises the messages that led to the failure: one line per type and pair of hosts, with a count and optionally the
 * last arrival.
 */
function summariseMessages(
  past: ReadonlySet<number>,
  itemsById: ReadonlyMap<number, TraceItem>,
  withLast: boolean,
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
    text:
      count === 1
        ? name
        : `${name}, ${count} times${withLast ? ` until ${printRoundedTime(last)}` : " in total"}`,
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

function collapseRepeats(sentences: readonly CausalTraceLine[]): readonly string[] {
  const out: string[] = [];
  let count = 1;
  for (const [position, { time, text }] of sentences.entries()) {
    if (sentences[position - 1]?.text === text) {
      count += 1;
      out[out.length - 1] = `${(out.at(-1) ?? "").replace(/ \(\d+ times\)$/, "")} (${count} times)`;
      continue;
    }
    count = 1;
    out.push(`${printRoundedTime(time).padStart(8)}  ${text}`);
  }
  return out;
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
