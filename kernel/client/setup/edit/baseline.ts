/**
 * Finds the baseline of a checkout: the revision that its files are an edit of.
 *
 *   applied.json descends from every server        -> applied.json
 *   HEAD descends from the servers' clean commit   -> the servers' revision
 *   the servers' files appear in the Git history   -> the servers' revision
 *   otherwise                                      -> the checkout is stale, and can only revoke
 *
 * Ancestry needs no old file, which may be encrypted or at another path. Content is compared too, so that a squash, a rebase and an edit that was applied before its commit all match. Content
 * cannot order the commits A, B and A again, so the servers also record the IDs of the applied commits.
 */
import {
  type Baseline,
  type ClusterDirectory,
  contentOf,
  descendsFrom,
  digestOf,
  EMPTY_RECORD,
  formatEntry,
  latestOf,
  parseEntry,
  type Revision,
  revokedGrantsOf,
  type ServerRecord,
  sourceOf,
} from "../files/applied-state.ts";
import type { Formats } from "../files/formats.ts";
import { fileOf, type Grant, grantsOf, idOf, PEERS_NAME } from "../files/grants.ts";
import { byCodeUnit, changedNames, type Files, hashesOf } from "../files/managed-files.ts";
import { type GitHistory, type ServerEntry, shortIdOf } from "../git-history.ts";
import type { Host } from "../hosts/host.ts";
import { findMajority } from "../hosts/membership.ts";
import { findUncommittedDeletions, ownHistoryOf, resolveServerList } from "./server-list.ts";

/** A cluster directory whose `baseline` takes Git and the servers into account. */
export type Checkout = ClusterDirectory & {
  readonly history: GitHistory | null;
  /** The record of a server that has applied a descendant of the checkout's commit, unless `applied.json` is as new. */
  readonly supersededBy: ServerRecord | null;
  /** True for a superseded commit without a pending edit, such as an old CI job. It must not even revoke. */
  readonly isFrozen: boolean;
  /** The keys and tokens that the servers record as revoked. */
  readonly revoked: readonly Grant[];
  /** The grants that an uncommitted edit adds, with knowledge of every revocation of their keys. */
  readonly restorable: readonly Grant[];
  /** The key files that the checkout is missing only because Git ignores them. */
  readonly hidden: readonly string[];
  /** The servers whose line is deleted, but that this checkout is too old to remove. */
  readonly heldRemovals: readonly string[];
};

export function resolveCheckout(
  directory: ClusterDirectory,
  wholeHistory: GitHistory | null,
  members: readonly Host[],
  overwrites: boolean,
  formats: Formats,
): Checkout {
  const { baseline: applied, source, servers } = directory;
  const records = members.map(({ state }) => state.record);
  const history = ownHistoryOf(directory, wholeHistory, members);
  const tip = history?.commits[0];
  // After a shallow clone has applied a commit, the servers cannot recognise its ancestors, and may list it behind one.
  const isAncestor = (id: string | undefined): boolean =>
    history?.commits.some((each) => shortIdOf(each) === id) === true;
  const later =
    tip && !overwrites
      ? latestOf(records).find(({ commits }) => commits.includes(shortIdOf(tip)) && !isAncestor(commits[0]))
      : undefined;
  const grantsIn = (files: Files): readonly Grant[] => [...grantsOf(files, formats).keys()];
  // An edit may also delete a line that was applied, but never committed.
  const isClean =
    tip !== undefined &&
    changedNames(tip.source, source).length === 0 &&
    addressesOf(tip.servers ?? servers) === addressesOf(servers) &&
    [...applied.grants, ...applied.servers].every((each) =>
      [...tip.applied, ...grantsIn(source), ...servers.map(formatEntry)].includes(each),
    );
  const isFrozen = later !== undefined && isClean;
  const isCurrent =
    !isFrozen && applied.history.length > 0 && records.every((each) => descendsFrom(applied, each));
  const fromGit = (git: GitHistory): Baseline =>
    (later === undefined ? matchServers(directory, git, members, grantsIn) : null) ??
    findFork(applied, git.commits, records, grantsIn);
  const baseline = isCurrent || history === null ? applied : fromGit(history);
  // A merge of applied.json can combine the revision of one side with the grants of the other.
  const recorded = records.find((each) => digestOf(each) === digestOf(baseline)) ?? EMPTY_RECORD;
  const grants = [...new Set([...baseline.grants, ...grantsIn(sourceOf(recorded))])];
  const hidden =
    history?.ignored.filter((name) => !history.commits.some((each) => each.source.has(name))) ?? [];
  // A newer applied.json continues an interrupted restoration. For a committed key, a revert may have removed the record instead.
  const unrestored = revokedGrantsOf(records, isCurrent ? [applied] : []);
  const committed = tip === undefined ? [] : grantsIn(tip.source);
  const revoked = revokedGrantsOf(records).filter(
    (each) => fileOf(each) !== PEERS_NAME && (unrestored.includes(each) || committed.includes(each)),
  );
  const list = resolveServerList(directory, history, members);
  const deleted = list.servers
    .map((each) => parseEntry(each).address)
    .filter((address) => !servers.some((each) => each.address === address));
  const heldRemovals = isFrozen
    ? deleted
    : overwrites
      ? []
      : findUncommittedDeletions(directory, history, members);
  const before = list.servers.filter((each) => !heldRemovals.includes(parseEntry(each).address));
  // The line in an old commit is the one that was removed, so it must not stand for the server that has joined since.
  const hasReturned = (removal: string): boolean =>
    members.some(({ state }) => state.peers.includes(parseEntry(removal).address));
  return {
    ...directory,
    baseline: {
      ...baseline,
      hashes: Object.fromEntries(Object.entries(baseline.hashes).filter(([name]) => !hidden.includes(name))),
      grants: grants.filter((each) => !hidden.includes(fileOf(each))),
      servers: isFrozen ? servers.map(formatEntry) : before,
      removals: list.removals.filter(
        (each) => !isFrozen || applied.removals.includes(each) || !hasReturned(each),
      ),
    },
    history,
    supersededBy: isCurrent ? null : (later ?? null),
    isFrozen,
    revoked,
    restorable: isCurrent
      ? grantsIn(source).filter(
          (grant) =>
            !committed.includes(grant) &&
            revoked.every((each) => idOf(each) !== idOf(grant) || applied.revoked.includes(each)),
        )
      : [],
    hidden,
    heldRemovals,
  };
}

const addressesOf = (servers: readonly ServerEntry[]): string =>
  servers
    .map(({ address }) => address)
    .toSorted(byCodeUnit)
    .join();

/** Returns the servers' revision if Git has its files. A majority decides alone, and otherwise Git must have those of every server. */
function matchServers(
  { baseline: applied, source }: ClusterDirectory,
  { commits, otherAncestors }: GitHistory,
  members: readonly Host[],
  grantsIn: (files: Files) => readonly Grant[],
): Baseline | null {
  const records = members.map(({ state }) => state.record);
  const listed = new Set(members.flatMap(({ state }) => state.peers)).size;
  const agreed = findMajority(records, digestOf, Math.max(listed, records.length));
  const bases = agreed[0]?.history.length ? agreed : latestOf(records);
  const ancestors = new Set([...commits.map(shortIdOf), ...otherAncestors]);
  const isKnown = ({ content }: ServerRecord): boolean =>
    records.some(
      (each) => each.content === content && each.isCommitted && ancestors.has(each.commits[0] ?? ""),
    ) || [source, ...commits.map((each) => each.source)].some((files) => contentOf(files) === content);
  const [base] = bases;
  if (base === undefined || ![...new Map(bases.map((each) => [each.content, each])).values()].every(isKnown))
    return null;
  const [newest = base, ...forks] = new Map(latestOf(records).map((each) => [digestOf(each), each])).values();
  return {
    ...applied,
    history: [...new Set([...forks, newest].flatMap(({ history }) => history))],
    content: forks.length === 0 ? newest.content : "",
    revoked: revokedGrantsOf(records),
    hashes: hashesOf(sourceOf(base)),
    grants: [...new Set(bases.flatMap((each) => grantsIn(sourceOf(each))))],
  };
}

/**
 * Returns the baseline of a stale checkout: its newest commit that the servers know, unless `applied.json` has been written
 * since. Every grant that the checkout has had from then on counts, so that its removal is a revocation.
 */
function findFork(
  applied: Baseline,
  commits: GitHistory["commits"],
  records: readonly ServerRecord[],
  grantsIn: (files: Files) => readonly Grant[],
): Baseline {
  const findNewestKnownTo = (some: readonly ServerRecord[]): number => {
    const ids = new Set(some.flatMap((each) => each.commits));
    const contents = new Set(some.map(({ content }) => content));
    return commits.findIndex((each) => ids.has(shortIdOf(each)) || contents.has(contentOf(each.source)));
  };
  const at = findNewestKnownTo(records);
  const fork = commits[at];
  // A revert can have the files of a server that is behind, while the others have applied the commit that it reverts.
  const oldest = Math.max(0, at, ...latestOf(records).map((each) => findNewestKnownTo([each])));
  const since = commits.slice(0, oldest + 1).flatMap(({ source }) => grantsIn(source));
  return fork !== undefined && (fork.revision === applied.history.at(-1) || applied.history.length === 0)
    ? { ...applied, hashes: hashesOf(fork.source), grants: [...new Set(since)] }
    : { ...applied, grants: [...new Set([...applied.grants, ...since])] };
}

/** Returns the commits that the servers record with a revision: that of the checkout first, and then all superseded ones. */
export function commitsToRecord(
  { history }: Checkout,
  revision: Revision,
  newest: ServerRecord,
  overwrites: boolean,
): readonly string[] {
  const own = history?.commits.map(shortIdOf) ?? [];
  if (overwrites) return own;
  if (own[0] === undefined || (newest.commits.includes(own[0]) && !own.includes(newest.commits[0] ?? "")))
    return newest.commits;
  // A commit with the same files, such as the original of a squashed one, is not superseded.
  return [...new Set([...own, ...newest.commits.slice(digestOf(newest) === digestOf(revision) ? 1 : 0)])];
}
