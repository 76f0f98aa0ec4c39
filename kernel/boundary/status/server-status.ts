/**
 * Parses a server's `/status/` page, which describes the server and its peer list. Older servers omit some fields.
 *
 * `docs/reference/server.md` documents the fields of the page.
 */
import type { ConnectivityError } from "./connectivity-errors.ts";
import { keyOf, type MachineId, type VPath } from "../../core/model/ids.ts";
import {
  isNonLegacyStatus,
  isJsonObject,
  machineIdFieldOf,
  type JsonPage,
  stringFieldOf,
} from "./status-page-parser.ts";
import { asArray, asObject } from "./json-values.ts";
import { parsePeerDigest } from "./peer-digest.ts";

export type ReportedProblem = { readonly about: string; readonly what: string };

/** An address in the server's peer list from which it receives no gossip. */
export type SilentPeer = {
  /** The peer's address as `IP:PORT`, in the reporting server's notation. */
  readonly addr: string;
  /** This peer's entry in `peers.txt`, as the operator wrote it. */
  readonly name: string;
  /** When the peer was last seen, in RFC 3339. Null if it has not been seen since the reporting server started. */
  readonly since: string | null;
};

/** A listed peer that shares its machine ID with another server. */
export type DuplicateIdPeer = {
  readonly addr: string;
  readonly name: string;
  readonly machine: MachineId | null;
  readonly lastHeard: string | null;
};

/** Describes a server that does not respond to the client, or whose gossip does not reach other servers. */
export type SilenceReport = {
  /** The server's entry in `peers.txt`, as the operator wrote it. */
  readonly name: string;
  /** When any peer last saw the server, in RFC 3339. Null if no peer has seen it since that peer started. */
  readonly since: string | null;
  readonly contact: ConnectivityError;
  /** The name of a peer that receives no gossip from the server, although the server responds to this client. */
  readonly by: string | null;
  /**
   * Why that peer receives nothing, and how to fix it. Absent if the likely cause is a closed port on the silent
   * server.
   */
  readonly cause?: string;
  /** True if no peer has seen the server for a day. */
  readonly isGone: boolean;
  /** Why the server's status pages could not be relayed, even though its peers see it. */
  readonly relayObstacle?: RelayObstacle;
};

/**
 * Why relaying failed. `target_closed` means that the target requires authentication, but the relay was contacted
 * without TLS.
 */
export type RelayObstacle = "relay_too_old" | "target_too_old" | "target_closed";

/** A version that is already being served, but whose `after` hook has not finished. */
export type PendingHook = { readonly path: string; readonly image: string };

export type ServerStatus = {
  /** True if the server runs this implementation, false if it runs 0.6.12. */
  readonly isOurs: boolean;
  readonly machine: MachineId | null;
  readonly hostname: string | null;
  /** A random ID that changes at each restart of the server. Null for 0.6.12. */
  readonly run: string | null;
  /**
   * When the server started, by its own clock; `upMs` is its uptime. Both are null if the server does not report them.
   */
  readonly startedAt: number | null;
  readonly upMs: number | null;
  readonly problems: readonly ReportedProblem[];
  /**
   * The listed peers from which the server receives no gossip. Null for releases before 1.0, which do not report them.
   */
  readonly silent: readonly SilentPeer[] | null;
  /** True if the server has not seen any peer since it started. */
  readonly hasSeenNoPeers: boolean;
  /** The number of peers that the server has seen, or null if its release does not report that. */
  readonly knownPeers: number | null;
  /** The digest of the server's `/peers/` page, or null if its release does not report one. */
  readonly peerDigest: string | null;
  readonly copies: readonly DuplicateIdPeer[];
  /** Whether every name in the server's `peers.txt` has resolved, or null if its release does not report that. */
  readonly isListResolved: boolean | null;
  /** The names that have not resolved, or null if its release does not report them. */
  readonly unresolved: readonly string[] | null;
  readonly afterPending: readonly PendingHook[];
  /** The protocol extensions that the server supports, including any that this client does not recognise. */
  readonly features: readonly string[];
};

/**
 * Maximum number of rows that we read from each list on the status page. Our own servers never write more than this.
 */
const ROWS_MAX = 1_000;
const FEATURES_MAX = 64; // the most that a handshake can offer

/** Returns `text` if it is a host name, or null if it is an IP address. Peer lists may contain either. */
export function asHostname(text: string | null): string | null {
  return text === null || /^[0-9.]+$|:/.test(text) ? null : text;
}

export function parseServerStatus(page: JsonPage): ServerStatus {
  const { problems, features } = page;
  const { silent, copies, known, resolved, unresolved, digest } = asObject(page["peers"]);
  const { start_time: startedAt, timestamp: at } = asObject(page["process"]);
  return {
    isOurs: isNonLegacyStatus(page),
    machine: machineIdFieldOf(page),
    hostname: stringFieldOf(page, "hostname"),
    run: stringFieldOf(page, "run"),
    startedAt: typeof startedAt === "number" ? startedAt : null,
    upMs: typeof startedAt === "number" && typeof at === "number" ? at - startedAt : null,
    problems: rowsOf(problems).flatMap((row) => {
      const [about, what] = [stringFieldOf(row, "about"), stringFieldOf(row, "what")];
      return about === null || what === null ? [] : [{ about, what }];
    }),
    silent: Array.isArray(silent)
      ? rowsOf(silent).flatMap((row) => {
          const addr = stringFieldOf(row, "addr");
          return addr === null
            ? []
            : [{ addr, name: stringFieldOf(row, "name") ?? addr, since: stringFieldOf(row, "since") }];
        })
      : null,
    hasSeenNoPeers: known === 0,
    knownPeers: typeof known === "number" ? known : null,
    peerDigest: parsePeerDigest(digest),
    isListResolved: typeof resolved === "boolean" ? resolved : null,
    unresolved: Array.isArray(unresolved) ? asArray(unresolved).slice(0, ROWS_MAX).filter(isText) : null,
    afterPending: rowsOf(page["after_pending"]).flatMap((row) => {
      const [path, image] = [stringFieldOf(row, "path"), stringFieldOf(row, "image")];
      return path === null || image === null ? [] : [{ path, image }];
    }),
    copies: rowsOf(copies).flatMap((row) => {
      const addr = stringFieldOf(row, "addr");
      if (addr === null) return [];
      return [
        {
          addr,
          name: stringFieldOf(row, "name") ?? addr,
          machine: machineIdFieldOf(row),
          lastHeard: stringFieldOf(row, "last_heard"),
        },
      ];
    }),
    features: asArray(features).slice(0, FEATURES_MAX).filter(isText),
  };
}

function isText(value: unknown): value is string {
  return typeof value === "string";
}

function rowsOf(value: unknown): readonly JsonPage[] {
  return asArray(value).slice(0, ROWS_MAX).filter(isJsonObject);
}

/**
 * Patterns for problem identifiers: those that name a path, those that name a directory key, and those that block no
 * image.
 */
const PATH_PROBLEM = /^(?:download|damage of|hooks of|listing of|mount in|start:) (\/[^:]*)/;
const DIRECTORY_PROBLEM = /^(?:upload-keys of|num-levels of|directory|images of) (.*)$/;
const HARMLESS_PROBLEM = /^(?:keep list of|removal of|cleanup of|peer) |^(?:certificate|modes|page tokens)$/;

/**
 * Returns the problems that could explain why a server is missing an image, with those about the path itself first.
 *
 * @param path an image or a base directory, or null for any path
 */
export function problemsRelevantTo(
  problems: readonly ReportedProblem[],
  path: VPath | null,
): readonly ReportedProblem[] {
  const scored = problems.map((problem) => ({ problem, weight: relevanceOf(problem.about, path) }));
  return scored
    .filter(({ weight }) => weight > 0)
    .toSorted((a, b) => b.weight - a.weight)
    .map(({ problem }) => problem);
}

/** Returns true if the problem blocks downloads until an operator fixes it. */
export function blocksDownloads({ about }: ReportedProblem): boolean {
  return /^(?:download|upload-keys of|num-levels of|directory|space in|clocks of) /.test(about);
}

/**
 * Returns true if the server is isolated from its peers, so it will miss the next version even if it is up to date now.
 */
export function isIsolationProblem({ about }: ReportedProblem): boolean {
  return about === "network";
}

/** Returns true if a problem affects the image at `path` even when the server has the newest version. */
export function affectsCurrentVersion(problem: ReportedProblem, path: VPath): boolean {
  return (
    problem.about === `hooks of ${path}` ||
    problem.about === `mount in ${path}` ||
    isIsolationProblem(problem)
  );
}

/** Scores how relevant a problem is to `path`. Zero means that it is unrelated. */
function relevanceOf(about: string, path: VPath | null): number {
  const problemPath = PATH_PROBLEM.exec(about)?.[1];
  if (problemPath !== undefined) {
    if (path !== null && !`${path}/`.startsWith(`${problemPath}/`) && !problemPath.startsWith(`${path}/`))
      return 0;
    return about.startsWith("mount in ") ? 1 : 3; // a mount rarely blocks an upload
  }
  const key = DIRECTORY_PROBLEM.exec(about)?.[1];
  if (key !== undefined) return path === null || key === keyOf(path) ? 2 : 0;
  return HARMLESS_PROBLEM.test(about) ? 0 : 1;
}
