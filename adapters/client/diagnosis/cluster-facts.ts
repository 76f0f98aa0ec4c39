/** The facts about a cluster that `examine-cluster.ts` collects and the checks of `ciruela doctor` evaluate. */
import type { Diagnostics, ListedPeerDiagnostics } from "../../../kernel/boundary/status/diagnostics-page.ts";
import type { ServerStatus } from "../../../kernel/boundary/status/server-status.ts";
import { type VPath, keyOf } from "../../../kernel/core/model/ids.ts";
import type { SurveyedServerAccess } from "../connection/access-denials.ts";
import { ConnectionDiagnostics } from "../connection/diagnostics.ts";
import type { MissedRemoval } from "../report/notices/missed-removals.ts";

export type ExaminedServer = {
  /** The name under which the server is printed. It is unique in the cluster. */
  readonly name: string;
  readonly survey: SurveyedServerAccess;
  /** True if the server responded and accepted one of the user's keys. */
  readonly isUp: boolean;
  /** True if the user or the project file names this server. */
  readonly isEntryPoint: boolean;
  /** Null if the user may deploy, but may not read. */
  readonly status: ServerStatus | null;
  /** True if the server sent its unfiltered status page, which needs read access to all of its directories. */
  readonly mayReadAll: boolean;
  /** Null if the server's release has no such page. */
  readonly diagnostics: Diagnostics | null;
  /** The other servers in its `peers.txt`, or null if its release does not report them all. */
  readonly peers: readonly ListedPeerDiagnostics[] | null;
  /** The settings of each base directory. Older releases report fewer settings. */
  readonly settings: ReadonlyMap<string, Readonly<Record<string, string>>>;
  readonly release: string | null;
  /** The security mode, and the fingerprint of the cluster key in use. Each is null if the server does not report it. */
  readonly mode: string | null;
  readonly fingerprint: string | null;
  /** How far the server's clock is ahead of ours, or null if that is unknown. */
  readonly aheadMs: number | null;
  /** Why a plain TCP connection failed. Null if it succeeded, or was not needed because the server responded. */
  readonly connectError: { readonly code: string; readonly message: string } | null;
};

/** A fault in one direction between two running servers. */
export type BrokenLink = { readonly receiver: ExaminedServer; readonly sender: ExaminedServer };

export type ClusterFacts = {
  readonly path: VPath | null;
  readonly entryPoints: readonly string[];
  /** The entry points that did not resolve. */
  readonly unresolved: readonly string[];
  readonly isProxied: boolean;
  readonly diagnostics: ConnectionDiagnostics;
  readonly servers: readonly ExaminedServer[];
  /** The servers that are up. */
  readonly up: readonly ExaminedServer[];
  /** The links on which one running server cannot connect to another over TCP. */
  readonly blockedLinks: readonly BrokenLink[];
  /** The paths whose current version was signed by a key that the servers no longer accept. */
  readonly unauthorisedPaths: readonly VPath[];
  /** The deleted or expired paths that older servers still serve. */
  readonly missedRemovals: readonly MissedRemoval[];
};

/** Returns the base directories that a server reports, or only that of `path`. */
export function directoriesOf({ diagnostics }: Pick<ExaminedServer, "diagnostics">, path: VPath | null) {
  const all = Object.entries(diagnostics?.directories ?? {}).map(([key, each]) => ({ ...each, key }));
  return all.filter(({ key }) => path === null || key === keyOf(path));
}
