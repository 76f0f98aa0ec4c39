/**
 * Parses the JSON responses of servers into typed values. Responses are untrusted: a field of the wrong type is
 * replaced with a default, and strings are only ever rendered as text (`components/dom.ts`).
 */
import {
  type ConnectivityError,
  isConnectivityError,
} from "../../../../../kernel/boundary/status/connectivity-errors.ts";
import { SECURITY_MODES, type SecurityMode } from "../../../../../kernel/boundary/security-mode.ts";
import { asArray, asObject } from "../../../../../kernel/boundary/status/json-values.ts";

export type VersionInfo = { readonly image: string; readonly signed: number | null };
export type ServerProblem = { readonly about: string; readonly what: string; readonly since: number | null };
export type ActiveDownload = {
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
export type ServerOverview = {
  readonly machine: string;
  readonly hostname: string;
  /** The addresses in the server's peer list that turned out to be its own. */
  readonly addresses: readonly string[];
  readonly run: string;
  readonly state: string;
  readonly version: string;
  readonly zone: string;
  /**
   * The server's security mode. Null if it runs an older release, which reports neither the mode nor the sizes below.
   */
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
  readonly running: readonly ActiveDownload[];
  readonly problems: readonly ServerProblem[];
  /** Connectivity problems between this server and its peers, by peer address. */
  readonly contacts: ReadonlyMap<string, ConnectivityError>;
  /** The current version of each requested path, or null if the server does not have that path. */
  readonly paths: ReadonlyMap<string, VersionInfo | null>;
  /** For each requested path, the newer version that the server's `check` hook has rejected. */
  readonly refused: ReadonlyMap<string, VersionInfo>;
};

export type PollState = "unasked" | "answers" | "silent" | "self";
/** One peer's state, as relayed by the server that serves the dashboard. */
export type PeerReport = {
  readonly address: string;
  readonly name: string;
  readonly state: PollState;
  readonly lastSeen: number | null;
  readonly overview: ServerOverview | null;
};

export type ServersResponse = {
  readonly now: number;
  readonly pollIntervalMs: number;
  readonly epoch: string;
  readonly number: number;
  readonly self: ServerOverview;
  readonly servers: readonly PeerReport[];
  readonly lastSeen: ReadonlyMap<string, number | null>;
};

export type ChangeEntry = {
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

const asString = (value: unknown): string => (typeof value === "string" ? value : "");
const asNumber = (value: unknown): number | null =>
  typeof value === "number" && Number.isFinite(value) ? value : null;

function asTime(value: unknown): number | null {
  const time = typeof value === "number" ? value : Date.parse(asString(value));
  return Number.isFinite(time) ? time : null;
}

function parseVersion(value: unknown): VersionInfo | null {
  const { image, timestamp } = asObject(value);
  return typeof image === "string" ? { image, signed: asTime(timestamp) } : null;
}

function parseDownload(value: unknown): ActiveDownload {
  const fields = asObject(value);
  const { path, image_id: image, new_blocks: all, missing_blocks: missing, stalled } = fields;
  const { step, steps } = asObject(fields["canary"]);
  const [now, last] = [asNumber(step), asNumber(steps)];
  const [total, missingCount] = [asNumber(all) ?? 0, asNumber(missing) ?? 0];
  const progress = asNumber(all) === null ? 0 : total === 0 ? 1 : 1 - missingCount / total;
  return {
    path: asString(path),
    image: asString(image),
    signed: asTime(fields["timestamp"]),
    progress: Math.min(1, Math.max(0, progress)),
    isStalled: stalled === true,
    isBeingChecked: fields["is_checked"] === true,
    waitsFor: asArray(fields["waits_for"]).map(asString),
    step: now === null || last === null ? null : [now, last],
  };
}

function parseOverview(value: unknown): ServerOverview | null {
  if (typeof value !== "object" || value === null) return null;
  const page = asObject(value);
  return {
    machine: asString(page["machine_id"]),
    hostname: asString(page["hostname"]),
    addresses: asArray(page["addresses"]).map(asString),
    run: asString(page["run"]),
    state: asString(page["state"]),
    version: asString(page["version"]),
    zone: asString(page["zone"]),
    mode: SECURITY_MODES.find((mode) => mode === page["mode"]) ?? null,
    images: asNumber(page["images"]),
    freeBytes: asNumber(page["free_bytes"]),
    fetchedBytes: asNumber(page["fetched_bytes"]),
    servedBytes: asNumber(page["served_bytes"]),
    lastChange: asNumber(page["last_change"]),
    directories: asArray(page["directories"]).map(asString),
    downloads: asNumber(page["downloads"]) ?? 0,
    running: asArray(page["running"]).map(parseDownload),
    problems: asArray(page["problems"]).map((each) => {
      const { about, what, since } = asObject(each);
      return { about: asString(about), what: asString(what), since: asTime(since) };
    }),
    contacts: new Map(
      Object.entries(asObject(asObject(page["peers"])["contacts"])).flatMap(([address, each]) =>
        isConnectivityError(each) ? [[address, each]] : [],
      ),
    ),
    paths: new Map(Object.entries(asObject(page["paths"])).map(([path, each]) => [path, parseVersion(each)])),
    refused: new Map(parsePaths(page["refused"])),
  };
}

const STATES: readonly string[] = ["unasked", "answers", "silent", "self"] satisfies readonly PollState[];

function parsePeerReport(value: unknown): PeerReport {
  const { address, name, state, heard, page } = asObject(value);
  return {
    address: asString(address),
    name: asString(name),
    state: STATES.includes(asString(state)) ? (state as PollState) : "unasked",
    lastSeen: asNumber(heard),
    overview: parseOverview(page),
  };
}

export function parseServersResponse(value: unknown): ServersResponse {
  const page = asObject(value);
  const self = parseOverview(page["self"]);
  if (self === null) throw new Error("the server sent an unexpected response");
  return {
    now: asNumber(page["now"]) ?? Date.now(),
    pollIntervalMs: asNumber(page["again_ms"]) ?? 1_000,
    epoch: asString(page["epoch"]),
    number: asNumber(page["number"]) ?? 0,
    self,
    servers: asArray(page["servers"]).map(parsePeerReport),
    lastSeen: new Map(Object.entries(asObject(page["heard"])).map(([at, time]) => [at, asNumber(time)])),
  };
}

/** Returns true if the server is still fetching the requested page from a peer, so that we should retry. */
export function isPending(value: unknown): boolean {
  return asObject(value)["later"] === true;
}

export function parsePaths(value: unknown): readonly (readonly [path: string, version: VersionInfo])[] {
  return Object.entries(asObject(value)).flatMap(([path, each]) => {
    const version = parseVersion(each);
    return version === null ? [] : [[path, version] as const];
  });
}

export function parseChanges(value: unknown, source: string): readonly ChangeEntry[] {
  return asArray(asObject(value)["changes"]).map((each) => {
    const change = asObject(each);
    return {
      source,
      number: asNumber(change["number"]) ?? 0,
      at: asNumber(change["at"]) ?? 0,
      path: asString(change["path"]),
      what: asString(change["what"]),
      image: asString(change["image"]),
      signed: asNumber(change["signed"]),
      key: asString(change["key"]),
      comment: asString(change["key_comment"]),
      client: asString(change["client"]),
      peer: asString(change["peer"]),
      reason: asString(change["reason"]),
      fetchedBytes: asNumber(change["fetched_bytes"]),
      linkedBytes: asNumber(change["linked_bytes"]),
    };
  });
}
