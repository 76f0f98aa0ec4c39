/**
 * Parses the JSON responses of servers into typed values. Responses are untrusted: a field of the wrong type is
 * replaced with a default, and strings are only ever rendered as text (`components/dom.ts`).
 */
import {
  parseProblem,
  type ReportedProblem,
} from "../../../../../kernel/boundary/status/reported-problem.ts";
import { isConnectivityError } from "../../../../../kernel/boundary/status/connectivity-errors.ts";
import { SECURITY_MODES } from "../../../../../kernel/boundary/security-mode.ts";
import {
  asObject,
  at,
  type Decoded,
  entriesOf,
  INVALID,
  isTrue,
  listOf,
  mapOf,
  number,
  object,
  oneOf,
  optional,
  orElse,
  orNull,
  text,
  textOrEmpty,
  transform,
  where,
} from "../../../../../kernel/boundary/status/json-values.ts";

const finite = where(number, Number.isFinite);
const numberOrNull = orNull(finite);
const numberOrZero = orElse(finite, 0);
const texts = listOf(textOrEmpty);
const time = (value: unknown) => numberOrNull(typeof value === "string" ? Date.parse(value) : value);

const record = object({
  message: textOrEmpty,
  meta: entriesOf(text),
  environment: textOrEmpty,
  expires: time,
});
const version = object({
  image: text,
  signed: at("timestamp", time),
  record: optional(record),
  root: optional(object({ id: text, commit: optional(text) })),
});
export type VersionInfo = Decoded<typeof version>;
export type ServerProblem = ReportedProblem & { readonly since: number | null };
const problem = transform(
  object({ reported: at([], parseProblem), since: time }),
  ({ reported, since }): ServerProblem => ({ ...reported, since }),
);

const progress = transform(
  object({ newBlocks: finite, missingBlocks: numberOrZero }),
  ({ newBlocks, missingBlocks }) =>
    newBlocks === 0 ? 1 : Math.min(1, Math.max(0, 1 - missingBlocks / newBlocks)),
);
const step = transform(object({ step: finite, steps: finite }), (each) => [each.step, each.steps] as const);

const download = object({
  path: textOrEmpty,
  image: at("image_id", textOrEmpty),
  /** When the version was signed. Null if the server runs an older release that does not report it. */
  signed: at("timestamp", time),
  /** Download progress from 0 to 1, counting only the blocks that the server did not already have. */
  progress: at([], orElse(progress, 0)),
  isStalled: at("stalled", isTrue),
  /** True while the server's `check` hook is running on this version. */
  isBeingChecked: at("is_checked", isTrue),
  /** The canary servers that must accept this version before this server may commit it. */
  waitsFor: texts,
  /** The current step of the canary rollout, and the total number of steps. */
  step: at("canary", orNull(step)),
});
export type ActiveDownload = Decoded<typeof download>;

/** A server's summary of its own state, from `/overview/`. */
const overview = object({
  machine: at("machine_id", textOrEmpty),
  hostname: textOrEmpty,
  /** The addresses in the server's peer list that turned out to be its own. */
  addresses: texts,
  run: textOrEmpty,
  state: textOrEmpty,
  version: textOrEmpty,
  zone: textOrEmpty,
  /**
   * The server's security mode. Null if it runs an older release, which reports neither the mode nor the sizes below.
   */
  mode: orNull(oneOf(SECURITY_MODES)),
  images: numberOrNull,
  freeBytes: numberOrNull,
  fetchedBytes: numberOrNull,
  servedBytes: numberOrNull,
  /** Sequence number of the latest entry in the server's change log, or null if it has no change log. */
  lastChange: numberOrNull,
  directories: texts,
  /** Total number of active downloads. `running` lists only the first few. */
  downloads: numberOrZero,
  running: listOf(download),
  problems: listOf(problem),
  /** Connectivity problems between this server and its peers, by peer address. */
  contacts: at(
    ["peers", "contacts"],
    mapOf((value) => (isConnectivityError(value) ? value : INVALID)),
  ),
  /** The current version of each requested path, or null if the server does not have that path. */
  paths: mapOf(orNull(version)),
  /** For each requested path, the newer version that the server's `check` hook has rejected. */
  refused: mapOf(version),
});
export type ServerOverview = Decoded<typeof overview>;
const overviewOrNull = (value: unknown) =>
  typeof value === "object" && value !== null ? overview(value) : null;

/** One peer's state, as relayed by the server that serves the dashboard. */
const peerReport = object({
  address: textOrEmpty,
  name: textOrEmpty,
  state: orElse(oneOf(["unasked", "answers", "silent", "self"]), "unasked"),
  lastSeen: at("heard", numberOrNull),
  overview: at("page", overviewOrNull),
});
export type PeerReport = Decoded<typeof peerReport>;

const serversResponse = object({
  now: (value) => numberOrNull(value) ?? Date.now(),
  pollIntervalMs: at("again_ms", orElse(finite, 1_000)),
  epoch: textOrEmpty,
  number: numberOrZero,
  self: (value) => overviewOrNull(value) ?? INVALID,
  servers: listOf(peerReport),
  lastSeen: at("heard", mapOf(numberOrNull)),
});
export type ServersResponse = Decoded<typeof serversResponse>;

const change = object({
  number: numberOrZero,
  at: numberOrZero,
  path: textOrEmpty,
  what: textOrEmpty,
  image: textOrEmpty,
  signed: numberOrNull,
  key: textOrEmpty,
  comment: at("key_comment", textOrEmpty),
  client: textOrEmpty,
  peer: textOrEmpty,
  reason: textOrEmpty,
  fetchedBytes: numberOrNull,
  linkedBytes: numberOrNull,
});
export type ChangeEntry = Decoded<typeof change> & {
  /** Address of the server that logged this change. Empty for the server that serves the dashboard. */
  readonly source: string;
};

export function parseServersResponse(value: unknown): ServersResponse {
  const response = serversResponse(value);
  if (response === INVALID) throw new Error("the server sent an unexpected response");
  return response;
}

/** Returns true if the server is still fetching the requested page from a peer, so that we should retry. */
export function isPending(value: unknown): boolean {
  return asObject(value)["later"] === true;
}

export const parsePaths = entriesOf(version);

export function parseChanges(value: unknown, source: string): readonly ChangeEntry[] {
  return listOf(change)(asObject(value)["changes"]).map((each) => ({ source, ...each }));
}
