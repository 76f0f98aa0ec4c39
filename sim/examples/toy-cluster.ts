/**
 * Example protocol: a minimal alternative to Ciruela's replication. Run it with `--cast sim/examples/toy-cluster.ts`.
 * It satisfies the upload invariants, and each `ToyBug` makes it violate one of them.
 *
 * An upload is a text message with a content number, from which each server generates the files itself. A client sends
 * its upload until every server has responded with `have`. Once a second, each server sends all the uploads that it
 * knows to its peers. If two uploads have the same path, the later signature wins.
 */
import type { Effect } from "../../kernel/boundary/effect.ts";
import type { TraceFields } from "../../kernel/boundary/log-events.ts";
import type { Event } from "../../kernel/boundary/event.ts";
import type { ConnId, ImageId, MonoMs, Now, OpId } from "../../kernel/core/model/ids.ts";
import type { FileName, Handle, RootName, StorageRoutine } from "../../kernel/storage/io/syscall-types.ts";
import * as calls from "../../kernel/storage/io/syscalls.ts";
import { removeTree } from "../../kernel/storage/io/remove-tree.ts";
import type { DiskRequest } from "../../kernel/storage/disk-requests.ts";
import { utf8Decode, utf8Encode } from "../../kernel/core/base/text.ts";
import type { DiskResult } from "../../kernel/storage/disk-results.ts";
import { contentOf, plantEntry } from "../world/disk/content/generated-trees.ts";
import { actionOfVerb, type Line, type Script, serverNames } from "../scenarios/script/script.ts";
import type { ProtocolUnderTest, ClientSpec, NodeSpec } from "../runner/protocols/protocol-interface.ts";
import { readWhole } from "../world/disk/calls/whole-file.ts";

export type ToyBug = "none" | "no_sync" | "no_winner" | "in_place" | "forgets" | "no_gossip" | "asserts";

type Offer = {
  readonly path: string;
  readonly content: number;
  readonly files: number;
  readonly bytes: number;
  readonly timestamp: number;
  readonly image: string;
};

const STAGE = ".tmp.stage" as FileName;

const MINUTE = 60_000_000; // microseconds
const UNSUPPORTED_VERBS = [
  "betray",
  "rot",
  "edit",
  "remove",
  "put",
  "leave",
  "peers",
  "config",
  "reload",
  "keys",
];

/** The protocol that `--cast` runs, with no bug enabled. */
export const cast: ProtocolUnderTest = toyCast("none");

/**
 * Removes the script lines that this protocol does not support: keys, large clock skew, a second signature for an
 * image, paths that are not configured, bit rot and Byzantine servers.
 */
export function suited(script: Script): Script {
  const images = new Set<string>();
  const servers = new Set(serverNames(script.cluster.nodes));
  const isSuited = ({ verb }: Line): boolean => {
    const action = actionOfVerb(verb);
    if (action.kind === "upload") {
      const image = `${action.path} ${action.content} ${action.files} ${action.bytes}`;
      const [, base, ...names] = action.path.split("/");
      if (images.has(image) || base !== "site" || names.length !== script.cluster.levels) return false;
      images.add(image);
      const hasSmallSkew = !action.frozen && Math.abs(action.skew) < MINUTE;
      return action.key === "known" && hasSmallSkew && (action.mode === "append") === script.cluster.append;
    }
    // A server never reloads its peers, so one that lists no existing server stays alone.
    if (action.kind === "join" && action.peers.every((peer) => !servers.has(peer))) return false;
    if (action.kind === "join" && action.machine === null) servers.add(action.host);
    if (action.kind === "join" || action.kind === "start") return action.machine === null;
    if (action.kind === "crash") return ["weak", "ordered", "kept"].includes(action.disk);
    return !UNSUPPORTED_VERBS.includes(action.kind);
  };
  return { ...script, lines: script.lines.filter(isSuited) };
}

/** Creates a trace event of this protocol. `observe` interprets it, and `compare --marks` can count it. */
function toyMark(mark: string, fields: TraceFields): Effect {
  return { kind: "trace", mark, fields } as Effect;
}

function textOf(bytes: Uint8Array): string {
  return utf8Decode(bytes) ?? "";
}

/** Encodes a message with a checksum, because the network may flip bits. */
function encodeMessage(text: string): Uint8Array {
  return utf8Encode(`${text} ${checksumOf(text)}`);
}

/** Decodes a message. Returns null if its checksum does not match. */
function decodeMessage(message: Uint8Array): string | null {
  const text = textOf(message);
  const end = text.lastIndexOf(" ");
  return text.slice(end + 1) === checksumOf(text.slice(0, end)) ? text.slice(0, end) : null;
}

function checksumOf(text: string): string {
  let sum = 0;
  for (let at = 0; at < text.length; at++) sum = (Math.imul(sum, 31) + text.charCodeAt(at)) >>> 0;
  return String(sum);
}

/**
 * Creates the example protocol with the given bug. A server sends its state to its peers every `roundMs` milliseconds.
 */
export function toyCast(bug: ToyBug, roundMs = 1_000): ProtocolUnderTest {
  return {
    node: (spec) => ({
      machine: node(spec, bug, roundMs),
      programOf: (request) => store(spec, request, bug),
      events: [],
      listens: "at_once",
    }),
    client: (spec) => ({
      machine: client(spec),
      programOf: noopStorageRoutine,
      events: [],
      listens: "at_once",
    }),
    speaks: false,
    observe(spec, seen, lookup) {
      if (seen.kind !== "mark") return [];
      const { mark, fields } = seen;
      const upload = Number(fields.upload);
      if (mark === "signed") {
        return [{ kind: "signed", upload, timestamp: Number(fields.timestamp), image: String(fields.image) }];
      }
      if (mark === "accepted") {
        const ids = lookup.uploadsOf(String(fields.path), String(fields.image), Number(fields.timestamp));
        return ids.map((id) => ({ kind: "accepted", upload: id, host: spec.name }));
      }
      const host = lookup.hostOfAddress(String(fields.from));
      return mark === "received" && host !== null
        ? [{ kind: "acknowledged", upload, host, hearsay: true }]
        : [];
    },
  };
}

function isNewer(a: Offer, b: Offer | undefined): boolean {
  if (b === undefined) return true;
  return a.timestamp > b.timestamp || (a.timestamp === b.timestamp && a.image > b.image);
}

function node(spec: NodeSpec, bug: ToyBug, roundMs: number) {
  const stored = new Map<string, Offer>();
  const wanted = new Map<string, Offer>();
  const waiting: { readonly conn: ConnId; readonly offer: Offer }[] = [];
  let busy: Offer | null = null;
  let loaded = false;
  let loading = false;
  let roundAt = 0;
  const peers = new Set(spec.peers.map(({ address }) => address)); // senders of datagrams are added later

  function considerOffer(offer: Offer): void {
    const known = wanted.get(offer.path) ?? stored.get(offer.path);
    if (spec.append ? known === undefined : bug === "no_winner" || isNewer(offer, known))
      wanted.set(offer.path, offer);
  }

  function storeNextOffer(out: Effect[]): void {
    const [next] = wanted.values();
    if (!loaded || busy !== null || next === undefined) return;
    busy = next;
    const request: DiskRequest = {
      kind: "store_index",
      image: next.image as ImageId,
      text: utf8Encode(JSON.stringify(next)),
    };
    out.push({ kind: "disk", op: 1 as OpId, request });
  }

  return {
    step(event: Event, now: Now): readonly Effect[] {
      const out: Effect[] = [];
      const message = event.kind === "frame" ? decodeMessage(event.bytes) : null;
      if (event.kind === "frame" && message !== null) {
        const offer = JSON.parse(message) as Offer;
        if (bug === "asserts" && offer.content % 2 === 0) throw new Error("invariant broken: odd");
        considerOffer(offer);
        waiting.push({ conn: event.conn, offer });
        out.push(toyMark("accepted", { path: offer.path, image: offer.image }));
      }
      if (event.kind === "datagram") {
        peers.add(event.from);
        for (const offer of JSON.parse(decodeMessage(event.bytes) ?? "[]") as Offer[]) considerOffer(offer);
      }
      if (event.kind === "disk_done" && !loaded) {
        loading = false;
        if (event.result.ok && event.result.value.kind === "bytes") {
          loaded = true;
          for (const offer of JSON.parse(textOf(event.result.value.bytes)) as Offer[])
            wanted.set(offer.path, offer);
        }
      } else if (event.kind === "disk_done" && busy !== null) {
        if (event.result.ok) {
          stored.set(busy.path, busy);
          if (wanted.get(busy.path) === busy) wanted.delete(busy.path);
        }
        busy = null;
      }
      for (const { conn, offer } of waiting) {
        if (stored.get(offer.path)?.image !== offer.image) continue;
        out.push({ kind: "send_frame", conn, bytes: encodeMessage("have"), told: false });
      }
      if (now.mono >= roundAt) {
        roundAt = now.mono + roundMs;
        const known = encodeMessage(JSON.stringify([...stored.values(), ...wanted.values()]));
        // Sort the peers so that the send order does not depend on arrival order, which `--check` would report.
        for (const address of bug === "no_gossip" ? [] : [...peers].toSorted((a, b) => (a < b ? -1 : 1))) {
          out.push({ kind: "send_datagram", to: address, bytes: known });
        }
        if (!loaded && !loading) {
          loading = true;
          out.push({ kind: "disk", op: 2 as OpId, request: { kind: "load_index", image: "" as ImageId } });
        }
        storeNextOffer(out);
      }
      if (event.kind !== "wake") storeNextOffer(out);
      return out;
    },
    wakeAt: (): MonoMs => roundAt as MonoMs,
  };
}

function* store(spec: NodeSpec, request: DiskRequest, bug: ToyBug): StorageRoutine<DiskResult> {
  const db = yield* calls.root(spec.db);
  if (request.kind !== "store_index") {
    const states: Offer[] = [];
    for (const name of yield* calls.list(db)) {
      if (!name.startsWith(".")) states.push(JSON.parse(textOf(yield* readWhole(db, name, 9_999))) as Offer);
    }
    return { ok: true, value: { kind: "bytes", bytes: utf8Encode(JSON.stringify(states)) } };
  }
  const offer = JSON.parse(textOf(request.text)) as Offer;
  const parents = offer.path.split("/").slice(2) as FileName[];
  const name = parents.pop() as FileName;
  const state = [...parents, name].join("_");
  if (bug !== "forgets") {
    yield* calls.unless("missing", calls.unlink(db, `.tmp.${state}.t` as FileName));
    yield* calls.durableReplace(db, state as FileName, request.text, "t");
  }
  const images = yield* calls.root(spec.directories[0]?.root as RootName);
  return yield* calls.usingMadePath(images, parents, (dir) => publish(dir, name, offer, bug));
}

function* publish(dir: Handle, name: FileName, offer: Offer, bug: ToyBug): StorageRoutine<DiskResult> {
  yield* removeTree(dir, STAGE);
  const existing = yield* calls.unless("missing", calls.statName(dir, name));
  const target = bug === "in_place" ? name : STAGE;
  if (bug === "in_place") yield* removeTree(dir, name);
  yield* calls.makeDirectory(dir, target);
  for (const [path, entry] of contentOf(offer.content, offer.files, offer.bytes)) {
    const parts = path.split("/") as FileName[];
    const last = parts.pop() as FileName;
    yield* calls.usingPath(dir, [target, ...parts], (inner) => plantEntry(inner, last, entry));
    yield* calls.checkpoint();
  }
  if (bug !== "no_sync") yield* calls.syncFileSystem(dir);
  if (bug !== "in_place") yield* calls.rename(dir, STAGE, dir, name, existing === null ? "keep" : "exchange");
  yield* calls.sync(dir);
  yield* removeTree(dir, STAGE);
  return { ok: true, value: { kind: "done" } };
}

// oxlint-disable-next-line require-yield
function* noopStorageRoutine(): StorageRoutine<DiskResult> {
  return { ok: true, value: { kind: "done" } };
}

function client(spec: ClientSpec) {
  const { path, content, files, bytes: size } = spec.upload;
  // Derive the image ID from the parameters that determine the content.
  const image = [content, files, size]
    .map((each) => each.toString(16).padStart(8, "0"))
    .join("")
    .padStart(64, "0");
  let offer: Offer | null = null;
  let conns = 0;
  let retryAt = 0;
  const open = new Map<ConnId, string>();
  const confirmed = new Set<string>();
  return {
    step(event: Event, now: Now): readonly Effect[] {
      const out: Effect[] = [];
      if (offer === null) {
        offer = { path, content, files, bytes: size, timestamp: now.wall, image };
        out.push(toyMark("signed", { upload: spec.id, timestamp: now.wall, image }));
      }
      if (event.kind === "conn_open")
        out.push({
          kind: "send_frame",
          conn: event.conn,
          bytes: encodeMessage(JSON.stringify(offer)),
          told: false,
        });
      if (event.kind === "conn_closed") open.delete(event.conn);
      const message = event.kind === "frame" ? decodeMessage(event.bytes) : null;
      const from = event.kind === "frame" && message === "have" ? open.get(event.conn) : undefined;
      if (from !== undefined) {
        confirmed.add(from);
        out.push(toyMark("received", { upload: spec.id, from }));
      }
      if (now.mono >= retryAt) {
        retryAt = now.mono + 1_000;
        for (const address of spec.servers) {
          if (confirmed.has(address) || [...open.values()].includes(address)) continue;
          conns += 2;
          open.set((conns - 1) as ConnId, address);
          out.push({ kind: "dial", conn: (conns - 1) as ConnId, address });
        }
        if (now.mono > 10_000 || confirmed.size === spec.servers.length) out.push({ kind: "stopped" });
      }
      return out;
    },
    wakeAt: (): MonoMs => retryAt as MonoMs,
  };
}
