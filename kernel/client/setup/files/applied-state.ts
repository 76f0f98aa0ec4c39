/**
 * The records of the applied configuration: one in the cluster directory, and one on each server.
 *
 * A revision's digest covers its files and its parent. Restoring earlier files therefore makes a new revision, and two
 * people who apply the same edit make the same one.
 */
import type { ServerEntry } from "../git-history.ts";
import { byCodeUnit, type FileHashes, type Files, hashesOf, hashOf } from "./managed-files.ts";

export type Revision = {
  /** The digests of the ancestors, and finally that of this revision. Empty if nothing has been applied. */
  readonly history: readonly string[];
  /** The digest of the files alone. */
  readonly content: string;
  /** The grants that have ever been revoked, and not deliberately restored. */
  readonly revoked: readonly string[];
};

/** The state of a checkout before its pending edit. */
export type Baseline = Revision & {
  readonly hashes: FileHashes;
  readonly grants: readonly string[];
  /** `PEER SSH CLIENT` for each server. */
  readonly servers: readonly string[];
  /** `NAME HASH` for each edited file of a server that an import has seen. */
  readonly imported: readonly string[];
  /** The removals of servers that `servers` takes into account. */
  readonly removals: readonly string[];
};

export type ServerRecord = Revision & {
  /** Rises with every revision and revocation. Servers compare it to detect that they have missed one. */
  readonly generation: number;
  /** The files of the cluster directory, from which a new server gets its overrides. */
  readonly source: Readonly<Record<string, string>>;
  /** This server's files as `setup` left them. */
  readonly hashes: FileHashes;
  /** The grants that were revoked after this revision. */
  readonly revokedSince: readonly string[];
  /** The applied commit of the cluster directory, followed by those that it supersedes. */
  readonly commits: readonly string[];
  /** True if the first of `commits` has exactly the files of this revision. */
  readonly isCommitted: boolean;
  /** Who has applied the revision, and when. Only messages use it. */
  readonly origin: string;
  /** Every removal of a server, as `server-list.ts` describes. */
  readonly removals: readonly string[];
  /** The addresses that have been delisted, but not yet uninstalled. */
  readonly leaving: readonly string[];
};

/** The fields that earlier releases do not write. They ignore them, and drop them from a server's record with each edit. */
export const OPTIONAL_FIELDS = { commits: [], isCommitted: false, origin: "", removals: [], leaving: [] };
const NO_REVISION = { history: [], content: "", revoked: [], hashes: {}, removals: [] };
export const EMPTY_BASELINE: Baseline = { ...NO_REVISION, grants: [], servers: [], imported: [] };
export const EMPTY_RECORD: ServerRecord = {
  ...NO_REVISION,
  ...OPTIONAL_FIELDS,
  generation: 0,
  source: {},
  revokedSince: [],
};

export const digestOf = ({ history }: Revision): string => history.at(-1) ?? hashOf("");
export const sourceOf = ({ source }: ServerRecord): Files => new Map(Object.entries(source));

export const contentOf = (source: Files): string => hashOf(JSON.stringify(hashesOf(source)));

export function descendsFrom(revision: Revision, ancestor: Revision): boolean {
  return ancestor.history.length === 0 || revision.history.includes(digestOf(ancestor));
}

/** Returns the revisions that no other one descends from. There are several if they are equal, or have diverged. */
export function latestOf<Item extends Revision>(revisions: readonly Item[]): readonly Item[] {
  const distinct = [...new Map(revisions.map((each) => [digestOf(each), each])).values()];
  return revisions.filter(
    (one) => !distinct.some((other) => digestOf(other) !== digestOf(one) && descendsFrom(other, one)),
  );
}

/** Returns the grants that are revoked, and that no later revision has restored. */
export function revokedGrantsOf(
  records: readonly ServerRecord[],
  others: readonly Revision[] = [],
): readonly string[] {
  const latest = latestOf([...records, ...others]).filter((each) => !others.includes(each));
  return [
    ...new Set([
      ...latest.flatMap(({ revoked }) => revoked),
      ...records.flatMap(({ revokedSince }) => revokedSince),
    ]),
  ];
}

/** Returns the revision that has these files, which is `parent` itself if they are unchanged. */
export function nextRevision(parent: Revision, source: Files, revoked: readonly string[]): Revision {
  const content = contentOf(source);
  const added = content === parent.content ? [] : [hashOf(`${digestOf(parent)} ${content}`)];
  return {
    history: [...parent.history, ...added],
    content,
    revoked: [...new Set(revoked)].toSorted(byCodeUnit),
  };
}

/** The cluster directory of a checkout. */
export type ClusterDirectory = {
  readonly path: string;
  readonly fingerprints: readonly string[];
  readonly servers: readonly ServerEntry[];
  readonly source: Files;
  readonly baseline: Baseline;
};

export function formatEntry({ address, ssh, client }: ServerEntry): string {
  return `${address} ${ssh} ${client}`;
}

export function parseEntry(line: string): ServerEntry {
  const [address = "", ssh = "", client = ""] = line.split(" ");
  return { address, ssh, client };
}

export const CLUSTER_FILE = "cluster.yaml";
