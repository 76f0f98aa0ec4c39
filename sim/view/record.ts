/**
 * Runs a script and records everything that the diagrams and the HTML report display: events, messages, faults, block
 * transfers and host states.
 */
import type { Effect } from "../../kernel/effect.ts";
import type { Address } from "../../kernel/ids.ts";
import { type BlockNames, blockNamesOf } from "./block-names.ts";
import type { Crypto } from "../digest/crypto.ts";
import { flatten, shortened } from "./flatten.ts";
import type { Host } from "../world/host-types.ts";
import type { Mishap } from "../network/network.ts";
import type { BlockFlow, Entry, Fate, Recording } from "./recording.ts";
import { createChanges, diskOf, printable } from "./tables.ts";
import { runScript } from "../run/run.ts";
import { printScript, type Script } from "../script/script.ts";
import type { Cast } from "../run/participants.ts";
import { PROMISES } from "../oracle/violation.ts";
import { createTeller, type Teller } from "./story.ts";
import type { Moment, Note } from "../digest/trace.ts";
import { blocksIn, titleOf } from "./message-kind.ts";

/** The hosts being recorded: a simulated cluster, or one real server and the peers that it has communicated with. */
export type Watched = {
  hosts(): readonly (Pick<Host, "name" | "state" | "inspect"> & {
    readonly station: Pick<Host["station"], "address">;
    readonly disk: Pick<Host["disk"], "callCount" | "roots" | "listDurability">;
  })[];
};

/** The hosts whose state is recorded: all of them, or those named. */
export type States = "all" | readonly string[];

export type RecordOptions = {
  readonly crypto: Crypto;
  /** Hosts whose state and disk are also recorded. This accounts for most of the recording's time and memory. */
  readonly states: States;
  /** Called after each event with the number of events so far. */
  readonly progress?: (steps: number) => void;
};

export function recordRun(script: Script, cast: Cast, options: RecordOptions): Recording {
  const teller = createTeller(cast.speaks);
  const recorder = createRecorder(blockNamesOf(script), options);
  const { failure, digest, steps, time } = runScript(script, cast, {
    crypto: options.crypto,
    built: (world) => recorder.built(world),
    reader: {
      moment(moment, hash) {
        teller.reader.moment?.(moment, hash);
        recorder.moment(moment);
        options.progress?.(moment.step);
      },
      note(note) {
        teller.reader.note?.(note);
        recorder.note(note);
      },
    },
    mishap(mishap, cause) {
      teller.mishap(mishap, cause);
      recorder.mishap(mishap, cause);
    },
  });
  const recording = recordingOf(
    { script: printScript(script), digest, steps, time, failure },
    teller,
    recorder,
  );
  return cast.speaks ? recording : { ...recording, isOwn: true };
}

/**
 * Combines the output of a causal tracer and a recorder into the recording of one run.
 *
 * @param calm the verdict to use if the run passed
 */
export function recordingOf(
  run: Pick<Recording, "script" | "digest" | "steps" | "time" | "failure">,
  teller: Teller,
  recorder: Recorder,
  calm = "no invariant was violated",
): Recording {
  const { time, failure } = run;
  const story = failure === null ? null : teller.explain(failure);
  const verdict = story?.verdict ?? calm;
  recorder.end(time, failure?.host ?? null, verdict);
  return {
    ...run,
    verdict,
    promise: failure === null ? null : PROMISES[failure.code],
    failing: failure === null ? null : recorder.lastContentOf(failure.host),
    story: (story?.sentences ?? []).map(({ id, time: at, hit, text }) => ({
      entry: recorder.positionOf(id, hit),
      time: at,
      hit,
      text,
    })),
    past: [...new Set(Array.from(story?.past ?? [], (id) => recorder.positionOf(id, false)))].toSorted(
      (a, b) => a - b,
    ),
    ...recorder.found(),
  };
}

type Found = Pick<Recording, "hosts" | "entries" | "blocks" | "states" | "disks" | "whole">;

export type Recorder = ReturnType<typeof createRecorder>;

export function createRecorder(names: BlockNames, { states: wanted }: Pick<RecordOptions, "states">) {
  const entries: Entry[] = [];
  const blocks: BlockFlow[] = [];
  const hosts: string[] = [];
  /**
   * Maps the ID of an event or fault to its entry index. `mishapPlaces` maps it to the first network fault on a message
   * that it sent.
   */
  const places = new Map<number, number>();
  const mishapPlaces = new Map<number, number>();
  const fates = new Map<string, Fate[]>();
  /** Duplicated messages whose first copy has already arrived. */
  const halves = new Set<string>();
  const peers = new Map<string, string>();
  const requests = new Map<string, string>();
  const states = createChanges();
  const disks = createChanges();
  const calls = new Map<string, number>();
  const processes = new Map<string, string>();
  let world: Watched | null = null;
  let byIp = new Map<string, string>();
  let now = 0;

  function hostAt(address: Address | string): string | null {
    const known = world?.hosts() ?? [];
    if (byIp.size !== known.length)
      byIp = new Map(known.map(({ name, station }) => [ipOf(station.address), name]));
    return byIp.get(ipOf(address)) ?? null;
  }

  function meet(host: string | null): void {
    if (host !== null && !seen.has(host)) {
      seen.add(host);
      hosts.push(host);
    }
  }
  const seen = new Set<string>();

  function observe(host: ReturnType<Watched["hosts"]>[number]): void {
    processes.set(host.name, host.state());
    if (wanted !== "all" && !wanted.includes(host.name)) return;
    const place = entries.length - 1;
    const state = host.inspect();
    const process = new Map([["process", host.state()]]);
    states.set(host.name, place, state === null ? process : new Map([...process, ...flatten(state)]));
    const count = host.disk.callCount();
    if (calls.get(host.name) === count) return;
    calls.set(host.name, count);
    disks.set(host.name, place, diskOf(host));
  }

  /** Snapshots the named host, and every host whose process status has changed since its last snapshot. */
  function look(name: string | null): void {
    for (const host of world?.hosts() ?? []) {
      if (host.name === name || processes.get(host.name) !== host.state()) observe(host);
    }
  }

  /**
   * Describes the message that an event delivers, with its sender and any network fault. Returns null for other events.
   */
  function heard({
    host,
    event,
    cause,
  }: Moment): Omit<MessageEntry, "time" | "host" | "marks" | "effects"> | null {
    if (event.kind !== "datagram" && event.kind !== "frame") return null;
    const { bytes } = event;
    const sent = places.get(cause) ?? -1;
    const sender = entries[sent];
    const known =
      event.kind === "datagram" ? hostAt(event.from) : (peers.get(`${host} ${event.conn}`) ?? null);
    const from = known ?? (sender?.kind === "fault" ? null : (sender?.host ?? null));
    const key = fateKey(cause, from ?? "", host, event.kind, bytes.length);
    const waiting = fates.get(key) ?? [];
    const word = titleOf(event.kind, bytes);
    const first = waiting[0] === "dup" && !halves.has(key);
    if (first) halves.add(key);
    const fate = first ? null : (waiting.shift() ?? null);
    return { kind: "message", what: event.kind, word, bytes: bytes.length, from, sent, fate };
  }

  function effectText(host: string, effect: Effect): readonly string[] {
    switch (effect.kind) {
      case "send_datagram":
        return [`sends ${titleOf("datagram", effect.bytes)} to ${hostAt(effect.to) ?? effect.to}`];
      case "send_frame": {
        const to = peers.get(`${host} ${effect.conn}`) ?? "?";
        return [`sends ${titleOf("frame", effect.bytes)} to ${to}`];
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

  function localWord({ host, event }: Moment): string {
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
    meet,
    built(built: Watched): void {
      world = built;
    },
    moment(moment: Moment): void {
      const { host, time, id, effects, event } = moment;
      now = time;
      meet(host);
      places.set(id, entries.length);
      const message = heard(moment);
      const what = message ?? { kind: "local" as const, word: localWord(moment) };
      const marks = effects.flatMap(markOf);
      entries.push({
        ...what,
        time,
        host,
        marks,
        effects: effects.flatMap((each) => effectText(host, each)),
      });
      if (message?.from != null && event.kind === "frame") flow(event.bytes, message.from, host);
      look(host);
    },
    note({ id, time, text, host: named }: Note): void {
      now = time;
      const host = named === "*" ? null : named; // `*` means that the line applies to every host
      meet(host);
      places.set(id, entries.length);
      entries.push({ kind: "fault", time, host, text });
      look(host);
      if (host === null)
        calls.clear(); // the fault may have changed any host's disk
      else calls.delete(host);
    },
    mishap({ kind, what, from, to, bytes }: Mishap, cause: number): void {
      const place = entries.length;
      if (!mishapPlaces.has(cause)) mishapPlaces.set(cause, place);
      const word = titleOf(what, bytes);
      const sent = places.get(cause) ?? -1;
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
      if (ARRIVES.has(kind)) {
        const key = fateKey(cause, from.name, to.name, what, bytes.length);
        fates.set(key, [...(fates.get(key) ?? []), kind]);
      }
    },
    end(time: number, host: string | null, text: string): void {
      entries.push({ kind: "end", time, host, text });
      for (const each of world?.hosts() ?? []) observe(each);
    },
    /**
     * Returns the entry index of an event or, if `hit` is set, of the first network fault on a message that it sent.
     */
    positionOf(id: number, hit: boolean): number {
      return (hit ? mishapPlaces.get(id) : undefined) ?? places.get(id) ?? 0;
    },
    /**
     * Returns the index of the host's last entry before the verdict, or of the last entry of any host if `host` is
     * null.
     */
    lastContentOf: (host: string | null): number =>
      entries.findLastIndex((entry) => entry.kind !== "end" && (host === null || entry.host === host)),
    found: (): Found => ({
      hosts,
      entries,
      blocks,
      // Give every requested host an entry, even if it did nothing, so that it counts as recorded.
      states: {
        ...Object.fromEntries((wanted === "all" ? hosts : wanted).map((host) => [host, []])),
        ...states.all(),
      },
      disks: disks.all(),
      whole: wanted === "all",
    }),
  };

  function flow(bytes: Uint8Array, from: string, to: string): void {
    const sent = blocksIn(bytes);
    if (sent === null) return;
    for (const { name, length } of names.of(sent))
      blocks.push({
        entry: entries.length - 1,
        from,
        to,
        image: name?.image ?? null,
        block: name === null ? null : printable(name.block),
        bytes: length,
      });
  }
}

type MessageEntry = Extract<Entry, { kind: "message" }>;

/** The network faults after which the message is still delivered. */
const ARRIVES: ReadonlySet<Fate> = new Set([
  "corrupt",
  "flip",
  "dup",
  "dup_old",
  "tail",
  "retransmit",
  "held",
]);

function fateKey(cause: number, from: string, to: string, what: string, bytes: number): string {
  return `${cause} ${from} ${to} ${what} ${bytes}`;
}

function ipOf(address: string): string {
  return address.slice(0, address.lastIndexOf(":"));
}

function markOf(effect: Effect): readonly string[] {
  if (effect.kind === "trace") {
    const values = Object.values(effect.fields).map((value) => shortened(String(value)));
    return [[effect.mark, ...values].join(" ")];
  }
  if (effect.kind !== "report") return [];
  const { report } = effect;
  if (report.type === "received") return [`receives a confirmation from ${report.host}`];
  if (report.type === "rejected") return [`is rejected: ${report.reason}`];
  return report.type === "finished" ? [`finishes: ${report.ok ? "ok" : report.why}`] : [];
}
