/**
 * Parses the JSON responses of servers into typed values. Responses are untrusted: a field of the wrong type is
 * replaced with a default, and strings are only ever rendered as text (`dom.ts`).
 */
import { type Contact, isContact } from "../../../kernel/contact.ts";
import { SECURITY_MODES, type SecurityMode } from "../../../kernel/security.ts";

export type Version = { readonly image: string; readonly signed: number | null };
export type Problem = { readonly about: string; readonly what: string; readonly since: number | null };
export type Running = {
  readonly path: string;
  readonly image: string;
  /** When the version was signed. Null if the server runs an older release that does not report it. */
  readonly signed: number | null;
  /** Download progress from 0 to 1, counting only the blocks that the server did not already have. */
  readonly progress: number;
  readonly isStalled: boolean;
  /** True while the server's `check` hook is running on this version. */
  readonly isBeingChecked: boolean;
  /** The canary servers that must accept this version before this server may commit it. */
  readonly waitsFor: readonly string[];
  /** The current step of the canary rollout, and the total number of steps. */
  readonly step: readonly [number, number] | null;
};

/** A server's summary of its own state, from `/overview/`. */
export type Overview = {
  readonly machine: string;
  readonly hostname: string;
  /** The addresses in the server's peer list that turned out to be its own. */
  readonly addresses: readonly string[];
  readonly run: string;
  readonly state: string;
  readonly version: string;
  readonly zone: string;
  /** Null if the server runs an older release, which does not report the sizes below either. */
  readonly mode: SecurityMode | null;
  readonly images: number | null;
  readonly freeBytes: number | null;
  readonly fetchedBytes: number | null;
  readonly servedBytes: number | null;
  /** Sequence number of the latest entry in the server's change log, or null if it has no change log. */
  readonly lastChange: number | null;
  readonly directories: readonly string[];
  /** Total number of active downloads. `running` lists only the first few. */
  readonly downloads: number;
  readonly running: readonly Running[];
  readonly problems: readonly Problem[];
  /** Connectivity problems between this server and its peers, by peer address. */
  readonly contacts: ReadonlyMap<string, Contact>;
  /** The current version of each requested path, or null if the server does not have that path. */
  readonly paths: ReadonlyMap<string, Version | null>;
  /** For each requested path, the newer version that the server's `check` hook has rejected. */
  readonly refused: ReadonlyMap<string, Version>;
};

export type ServerState = "unasked" | "answers" | "silent" | "self";
/** One peer's state, as relayed by the server that serves the dashboard. */
export type Told = {
  readonly address: string;
  readonly name: string;
  readonly state: ServerState;
  readonly lastSeen: number | null;
  readonly overview: Overview | null;
};

export type ServersAnswer = {
  readonly now: number;
  readonly pollIntervalMs: number;
  readonly epoch: string;
  readonly number: number;
  readonly self: Overview;
  readonly servers: readonly Told[];
  readonly lastSeen: ReadonlyMap<string, number | null>;
};

export type Change = {
  /** Address of the server that logged this change. Empty for the server that serves the dashboard. */
  readonly source: string;
  readonly number: number;
  readonly at: number;
  readonly path: string;
  readonly what: string;
  readonly image: string;
  readonly signed: number | null;
  readonly key: string;
  readonly comment: string;
  readonly client: string;
  readonly peer: string;
  readonly reason: string;
  readonly fetchedBytes: number | null;
  readonly linkedBytes: number | null;
};

type Members = Readonly<Record<string, unknown>>;

function membersOf(value: unknown): Members {
  return typeof value === "object" && value !== null && !Array.isArray(value) ? (value as Members) : {};
}
const textOf = (value: unknown): string => (typeof value === "string" ? value : "");
const numberOf = (value: unknown): number | null =>
  typeof value === "number" && Number.isFinite(value) ? value : null;
const listOf = (value: unknown): readonly unknown[] => (Array.isArray(value) ? value : []);

function timeOf(value: unknown): number | null {
  const time = typeof value === "number" ? value : Date.parse(textOf(value));
  return Number.isFinite(time) ? time : null;
}

function versionOf(value: unknown): Version | null {
  const { image, timestamp } = membersOf(value);
  return typeof image === "string" ? { image, signed: timeOf(timestamp) } : null;
}

function runningOf(value: unknown): Running {
  const members = membersOf(value);
  const { path, image_id: image, new_blocks: all, missing_blocks: missing, stalled } = members;
  const { step, steps } = membersOf(members["canary"]);
  const [now, last] = [numberOf(step), numberOf(steps)];
  const [total, lacking] = [numberOf(all) ?? 0, numberOf(missing) ?? 0];
  const share = numberOf(all) === null ? 0 : total === 0 ? 1 : 1 - lacking / total;
  return {
    path: textOf(path),
    image: textOf(image),
    signed: timeOf(members["timestamp"]),
    progress: Math.min(1, Math.max(0, share)),
    isStalled: stalled === true,
    isBeingChecked: members["is_checked"] === true,
    waitsFor: listOf(members["waits_for"]).map(textOf),
    step: now === null || last === null ? null : [now, last],
  };
}

function overviewOf(value: unknown): Overview | null {
  if (typeof value !== "object" || value === null) return null;
  const page = membersOf(value);
  return {
    machine: textOf(page["machine_id"]),
    hostname: textOf(page["hostname"]),
    addresses: listOf(page["addresses"]).map(textOf),
    run: textOf(page["run"]),
    state: textOf(page["state"]),
    version: textOf(page["version"]),
    zone: textOf(page["zone"]),
    mode: SECURITY_MODES.find((mode) => mode === page["mode"]) ?? null,
    images: numberOf(page["images"]),
    freeBytes: numberOf(page["free_bytes"]),
    fetchedBytes: numberOf(page["fetched_bytes"]),
    servedBytes: numberOf(page["served_bytes"]),
    lastChange: numberOf(page["last_change"]),
    directories: listOf(page["directories"]).map(textOf),
    downloads: numberOf(page["downloads"]) ?? 0,
    running: listOf(page["running"]).map(runningOf),
    problems: listOf(page["problems"]).map((each) => {
      const { about, what, since } = membersOf(each);
      return { about: textOf(about), what: textOf(what), since: timeOf(since) };
    }),
    contacts: new Map(
      Object.entries(membersOf(membersOf(page["peers"])["contacts"])).flatMap(([address, each]) =>
        isContact(each) ? [[address, each]] : [],
      ),
    ),
    paths: new Map(Object.entries(membersOf(page["paths"])).map(([path, each]) => [path, versionOf(each)])),
    refused: new Map(pathsOf(page["refused"])),
  };
}

const STATES: readonly string[] = ["unasked", "answers", "silent", "self"] satisfies readonly ServerState[];

function toldOf(value: unknown): Told {
  const { address, name, state, heard, page } = membersOf(value);
  return {
    address: textOf(address),
    name: textOf(name),
    state: STATES.includes(textOf(state)) ? (state as ServerState) : "unasked",
    lastSeen: numberOf(heard),
    overview: overviewOf(page),
  };
}

export function serversOf(value: unknown): ServersAnswer {
  const page = membersOf(value);
  const self = overviewOf(page["self"]);
  if (self === null) throw new Error("the server sent an unexpected response");
  return {
    now: numberOf(page["now"]) ?? Date.now(),
    pollIntervalMs: numberOf(page["again_ms"]) ?? 1_000,
    epoch: textOf(page["epoch"]),
    number: numberOf(page["number"]) ?? 0,
    self,
    servers: listOf(page["servers"]).map(toldOf),
    lastSeen: new Map(Object.entries(membersOf(page["heard"])).map(([at, time]) => [at, numberOf(time)])),
  };
}

/** Returns true if the server is still fetching the requested page from a peer, so that we should retry. */
export function isLater(value: unknown): boolean {
  return membersOf(value)["later"] === true;
}

export function pathsOf(value: unknown): readonly (readonly [path: string, version: Version])[] {
  return Object.entries(membersOf(value)).flatMap(([path, each]) => {
    const version = versionOf(each);
    return version === null ? [] : [[path, version] as const];
  });
}

export function changesOf(value: unknown, source: string): readonly Change[] {
  return listOf(membersOf(value)["changes"]).map((each) => {
    const change = membersOf(each);
    return {
      source,
      number: numberOf(change["number"]) ?? 0,
      at: numberOf(change["at"]) ?? 0,
      path: textOf(change["path"]),
      what: textOf(change["what"]),
      image: textOf(change["image"]),
      signed: numberOf(change["signed"]),
      key: textOf(change["key"]),
      comment: textOf(change["key_comment"]),
      client: textOf(change["client"]),
      peer: textOf(change["peer"]),
      reason: textOf(change["reason"]),
      fetchedBytes: numberOf(change["fetched_bytes"]),
      linkedBytes: numberOf(change["linked_bytes"]),
    };
  });
}
