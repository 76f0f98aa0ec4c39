/**
 * Runs a script and records everything that the diagrams and the HTML report display: events, messages, faults, block
 * transfers and host states.
 */
import type { Effect } from "../../../kernel/boundary/effect.ts";
import type { Address } from "../../../kernel/core/model/ids.ts";
import { type BlockIdentifier, createBlockIdentifier } from "./block-identifier.ts";
import type { Crypto } from "../../world/determinism/cached-crypto.ts";
import { flattenState, abbreviateIds } from "./flatten-state.ts";
import type { Host } from "../../world/hosts/host-types.ts";
import type { NetworkFault } from "../../world/network/network.ts";
import type { BlockArrival, RecordingEntry, MessageFaultKind, RunRecording } from "./run-recording.ts";
import { createSnapshotLog, snapshotDisk, escapeControlCharacters } from "./change-log.ts";
import { type RunOutcome, runScript } from "../../runner/run.ts";
import type { RunOptions } from "../../runner/run-options.ts";
import { printScript, type Script } from "../../scenarios/script/script.ts";
import type { ProtocolUnderTest } from "../../runner/protocols/protocol-interface.ts";
import { INVARIANTS } from "../../invariants/violation.ts";
import { createCausalTracer, type CausalTracer } from "../trace/causal-trace.ts";
import type { TraceStep, TraceNote } from "../../world/determinism/trace.ts";
import { blockDataIn, messageLabelOf } from "./message-labels.ts";
import { ipOf } from "../../world/network/addresses.ts";

/** The hosts being recorded: a simulated cluster, or one real server and the peers that it has communicated with. */
export type RecordedHosts = {
  hosts(): readonly (Pick<Host, "name" | "state" | "inspect"> & {
    readonly station: Pick<Host["station"], "address">;
    readonly disk: Pick<Host["disk"], "callCount" | "roots" | "listDurability">;
  })[];
};

/** The hosts whose state is recorded: all of them, or those named. */
export type HostSelection = "all" | readonly string[];

export type RecordRunOptions = {
  readonly crypto: Crypto;
  /** Hosts whose state and disk are also recorded. This accounts for most of the recording's time and memory. */
  readonly states: HostSelection;
  /** Called after each event with the number of events so far. */
  readonly progress?: (steps: number) => void;
  /** A further observer of the same run. It must not modify anything. */
  readonly observer?: RunObserver;
};

export type RunObserver = Required<Pick<RunOptions, "built" | "acted" | "healing">> & {
  readonly stepped: (step: TraceStep) => void;
  readonly ended: (outcome: RunOutcome) => void;
};

export function recordRun(
  script: Script,
  protocol: ProtocolUnderTest,
  options: RecordRunOptions,
): RunRecording {
  const tracer = createCausalTracer(protocol.speaks);
  const recorder = createRunRecorder(createBlockIdentifier(script), options);
  const outcome = runScript(script, protocol, {
    crypto: options.crypto,
    observer: tracer.observer,
    witness: tracer.witness,
    built(world, exemptions) {
      recorder.built(world);
      options.observer?.built(world, exemptions);
    },
    acted: () => options.observer?.acted(),
    healing: () => options.observer?.healing(),
    reader: {
      moment(tracedEvent, hash) {
        tracer.reader.moment?.(tracedEvent, hash);
        recorder.moment(tracedEvent);
        options.observer?.stepped(tracedEvent);
        options.progress?.(tracedEvent.step);
      },
      file: (id, path) => tracer.reader.file?.(id, path),
      note(note) {
        tracer.reader.note?.(note);
        recorder.note(note);
      },
    },
    onNetworkFault(fault, cause) {
      tracer.onNetworkFault(fault, cause);
      recorder.onNetworkFault(fault, cause);
    },
  });
  options.observer?.ended(outcome);
  const { failure, digest, steps, time, idle } = outcome;
  const recording = buildRunRecording(
    { script: printScript(script), digest, steps, time, failure },
    tracer,
    recorder,
  );
  return protocol.speaks ? { ...recording, idle } : { ...recording, idle, isOwn: true };
}

/**
 * Combines the output of a causal tracer and a recorder into the recording of one run.
 *
 * @param passedVerdict the verdict to use if the run passed
 */
export function buildRunRecording(
  run: Pick<RunRecording, "script" | "digest" | "steps" | "time" | "failure">,
  tracer: CausalTracer,
  recorder: RunRecorder,
  passedVerdict = "no invariant was violated",
): RunRecording {
  const { time, failure } = run;
  const causalTrace = failure === null ? null : tracer.explain(failure);
  const verdict = causalTrace?.verdict ?? passedVerdict;
  recorder.end(time, failure?.host ?? null, verdict);
  const divergence = causalTrace?.divergence ?? null;
  return {
    ...run,
    verdict,
    finalState: causalTrace?.finalState ?? [],
    divergence: divergence === null ? null : recorder.positionOf(divergence.id, false),
    promise: failure === null ? null : INVARIANTS[failure.code],
    failing: failure === null ? null : recorder.lastContentOf(failure.host),
    story: (causalTrace?.sentences ?? []).map(({ id, time: at, hit, text }) => ({
      entry: recorder.positionOf(id, hit),
      time: at,
      hit,
      text,
    })),
    past: [...new Set(Array.from(causalTrace?.past ?? [], (id) => recorder.positionOf(id, false)))].toSorted(
      (a, b) => a - b,
    ),
    ...recorder.found(),
  };
}

type RecordedData = Pick<RunRecording, "hosts" | "entries" | "blocks" | "states" | "disks" | "whole">;

export type RunRecorder = ReturnType<typeof createRunRecorder>;

export function createRunRecorder(
  names: BlockIdentifier,
  { states: selectedHosts }: Pick<RecordRunOptions, "states">,
) {
  const entries: RecordingEntry[] = [];
  const blocks: BlockArrival[] = [];
  const hosts = new Set<string>();
  /**
   * Maps the ID of an event or fault to its entry index. `faultEntryIndices` maps it to the first network fault on a message
   * that it sent.
   */
  const entryIndices = new Map<number, number>();
  const faultEntryIndices = new Map<number, number>();
  const pendingFaults = new Map<string, MessageFaultKind[]>();
  /** Duplicated messages whose first copy has already arrived. */
  const firstCopiesSeen = new Set<string>();
  const peers = new Map<string, string>();
  const requests = new Map<string, string>();
  const states = createSnapshotLog();
  const disks = createSnapshotLog();
  const calls = new Map<string, number>();
  const processes = new Map<string, string>();
  let world: RecordedHosts | null = null;
  let byIp = new Map<string, string>();
  let now = 0;

  function hostAt(address: Address | string): string | null {
    const known = world?.hosts() ?? [];
    if (byIp.size !== known.length)
      byIp = new Map(known.map(({ name, station }) => [ipOf(station.address), name]));
    return byIp.get(ipOf(address)) ?? null;
  }

  function snapshotHost(host: ReturnType<RecordedHosts["hosts"]>[number]): void {
    processes.set(host.name, host.state());
    if (selectedHosts !== "all" && !selectedHosts.includes(host.name)) return;
    const entryIndex = entries.length - 1;
    const state = host.inspect();
    const flattened = state === null ? [] : flattenState(state);
    states.set(host.name, entryIndex, new Map([["process", host.state()], ...flattened]));
    const count = host.disk.callCount();
    if (calls.get(host.name) === count) return;
    calls.set(host.name, count);
    disks.set(host.name, entryIndex, snapshotDisk(host));
  }

  /** Snapshots the named host, and every host whose process status has changed since its last snapshot. */
  function snapshotChangedHosts(name: string | null): void {
    for (const host of world?.hosts() ?? []) {
      if (host.name === name || processes.get(host.name) !== host.state()) snapshotHost(host);
    }
  }

  /**
   * Describes the message that an event delivers, with its sender and any network fault. Returns null for other events.
   */
  function describeMessage({
    host,
    event,
    cause,
  }: TraceStep): Omit<MessageEntry, "time" | "host" | "marks" | "effects"> | null {
    if (event.kind !== "datagram" && event.kind !== "frame") return null;
    const { bytes } = event;
    const sent = entryIndices.get(cause) ?? -1;
    const sender = entries[sent];
    const known =
      event.kind === "datagram" ? hostAt(event.from) : (peers.get(`${host} ${event.conn}`) ?? null);
    const from = known ?? (sender?.kind === "fault" ? null : (sender?.host ?? null));
    const key = messageKey(cause, from ?? "", host, event.kind, bytes.length);
    const waiting = pendingFaults.get(key) ?? [];
    const word = messageLabelOf(event.kind, bytes);
    const first = waiting[0] === "dup" && !firstCopiesSeen.has(key);
    if (first) firstCopiesSeen.add(key);
    const fate = first ? null : (waiting.shift() ?? null);
    return { kind: "message", what: event.kind, word, bytes: bytes.length, from, sent, fate };
  }

  function describeEffect(host: string, effect: Effect): readonly string[] {
    switch (effect.kind) {
      case "send_datagram":
        return [`sends ${messageLabelOf("datagram", effect.bytes)} to ${hostAt(effect.to) ?? effect.to}`];
      case "send_frame": {
        const to = peers.get(`${host} ${effect.conn}`) ?? "?";
        return [`sends ${messageLabelOf("frame", effect.bytes)} to ${to}`];
      }
      case "dial":
        peers.set(`${host} ${effect.conn}`, hostAt(effect.address) ?? effect.address);
        return [`dials ${hostAt(effect.address) ?? effect.address}`];
      case "close":
        return [`closes the connection to ${peers.get(`${host} ${effect.conn}`) ?? "?"}`];
      case "disk":
        requests.set(`${host} ${effect.op}`, effect.request.kind);
        return [`requests ${effect.request.kind} from its disk`];
      case "trace":
      case "report":
        return [];
      default:
        return [`requests ${effect.kind}`];
    }
  }

  function describeLocalEvent({ host, event }: TraceStep): string {
    switch (event.kind) {
      case "conn_open": {
        const peer = hostAt(event.address) ?? event.address;
        peers.set(`${host} ${event.conn}`, peer);
        return event.side === "dialled" ? `connection to ${peer}` : `connection from ${peer}`;
      }
      case "conn_closed":
        return `connection to ${peers.get(`${host} ${event.conn}`) ?? "?"} ends: ${event.why}`;
      case "disk_done": {
        const what = requests.get(`${host} ${event.op}`) ?? "disk";
        requests.delete(`${host} ${event.op}`);
        return event.result.ok ? `${what} is done` : `${what} fails: ${event.result.code}`;
      }
      default:
        return event.kind;
    }
  }

  return {
    /** Registers a host, so that it appears in the recording even if it has no events. */
    meet(host: string | null): void {
      if (host !== null) hosts.add(host);
    },
    built(built: RecordedHosts): void {
      world = built;
    },
    moment(tracedEvent: TraceStep): void {
      const { host, time, id, effects, event } = tracedEvent;
      now = time;
      hosts.add(host);
      entryIndices.set(id, entries.length);
      const message = describeMessage(tracedEvent);
      const what = message ?? { kind: "local" as const, word: describeLocalEvent(tracedEvent) };
      const marks = effects.flatMap(describeTraceEffect);
      entries.push({
        ...what,
        time,
        host,
        marks,
        effects: effects.flatMap((each) => describeEffect(host, each)),
      });
      if (message?.from != null && event.kind === "frame")
        recordBlockTransfers(event.bytes, message.from, host);
      snapshotChangedHosts(host);
    },
    note({ id, time, text, host: named }: TraceNote): void {
      now = time;
      const host = named === "*" ? null : named; // `*` means that the line applies to every host
      if (host !== null) hosts.add(host);
      entryIndices.set(id, entries.length);
      entries.push({ kind: "fault", time, host, text });
      snapshotChangedHosts(host);
      if (host === null)
        calls.clear(); // the fault may have changed any host's disk
      else calls.delete(host);
    },
    onNetworkFault({ kind, what, from, to, bytes }: NetworkFault, cause: number): void {
      const entryIndex = entries.length;
      if (!faultEntryIndices.has(cause)) faultEntryIndices.set(cause, entryIndex);
      const word = messageLabelOf(what, bytes);
      const sent = entryIndices.get(cause) ?? -1;
      entries.push({
        kind: "mishap",
        time: now,
        host: from.name,
        to: to.name,
        what,
        word,
        bytes: bytes.length,
        sent,
        fate: kind,
      });
      if (NON_DROPPING_FAULTS.has(kind)) {
        const key = messageKey(cause, from.name, to.name, what, bytes.length);
        pendingFaults.set(key, [...(pendingFaults.get(key) ?? []), kind]);
      }
    },
    end(time: number, host: string | null, text: string): void {
      entries.push({ kind: "end", time, host, text });
      for (const each of world?.hosts() ?? []) snapshotHost(each);
    },
    /**
     * Returns the entry index of an event or, if `hit` is set, of the first network fault on a message that it sent.
     */
    positionOf(id: number, hit: boolean): number {
      return (hit ? faultEntryIndices.get(id) : undefined) ?? entryIndices.get(id) ?? 0;
    },
    /**
     * Returns the index of the host's last entry before the verdict, or of the last entry of any host if `host` is
     * null.
     */
    lastContentOf: (host: string | null): number =>
      entries.findLastIndex((entry) => entry.kind !== "end" && (host === null || entry.host === host)),
    found: (): RecordedData => ({
      hosts: [...hosts],
      entries,
      blocks,
      // Add an empty state history for every selected host, so that a host that did nothing still counts as recorded.
      states: {
        ...Object.fromEntries(
          (selectedHosts === "all" ? [...hosts] : selectedHosts).map((host) => [host, []]),
        ),
        ...states.all(),
      },
      disks: disks.all(),
      whole: selectedHosts === "all",
    }),
  };

  function recordBlockTransfers(bytes: Uint8Array, from: string, to: string): void {
    const sent = blockDataIn(bytes);
    if (sent === null) return;
    for (const { name, length } of names.of(sent))
      blocks.push({
        entry: entries.length - 1,
        from,
        to,
        image: name?.image ?? null,
        block: name === null ? null : escapeControlCharacters(name.block),
        bytes: length,
      });
  }
}

type MessageEntry = Extract<RecordingEntry, { kind: "message" }>;

/** The network faults after which the message is still delivered. */
const NON_DROPPING_FAULTS: ReadonlySet<MessageFaultKind> = new Set([
  "corrupt",
  "flip",
  "dup",
  "dup_old",
  "tail",
  "retransmit",
  "held",
]);

function messageKey(cause: number, from: string, to: string, what: string, bytes: number): string {
  return `${cause} ${from} ${to} ${what} ${bytes}`;
}

function describeTraceEffect(effect: Effect): readonly string[] {
  if (effect.kind === "trace") {
    const values = Object.values(effect.fields).map((value) => abbreviateIds(String(value)));
    return [[effect.mark, ...values].join(" ")];
  }
  if (effect.kind !== "report") return [];
  const { report } = effect;
  if (report.type === "received") return [`receives a confirmation from ${report.host}`];
  if (report.type === "rejected") return [`is rejected: ${report.reason}`];
  return report.type === "finished" ? [`finishes: ${report.ok ? "ok" : report.why}`] : [];
}
