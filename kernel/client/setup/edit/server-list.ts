/**
 * Decides which differences between `cluster.yaml` and the cluster are edits.
 *
 * Servers also join from other projects, so a missing line is no removal: a commit or a pending edit must have deleted it.
 * Each deletion removes its server once. The servers record a removal as `ADDRESS COMMIT COUNT`, where the commit is the
 * one that had added the line, because that one survives a rebase of the deletion and exists before it is committed.
 * `applied.json` lists the removals that it has seen, and says nothing about a server that was removed after that.
 */
import { type Baseline, type ClusterDirectory, formatEntry, parseEntry } from "../files/applied-state.ts";
import { byCodeUnit } from "../files/managed-files.ts";
import { type Commit, type GitHistory, type ServerEntry, shortIdOf, withOwnServers } from "../git-history.ts";
import { type Host, keyHistoryOf } from "../hosts/host.ts";
import { selectNewest } from "../hosts/membership.ts";

const UNCOMMITTED = "-";

const entryIn = (
  servers: readonly ServerEntry[] | null | undefined,
  address: string,
): ServerEntry | undefined => servers?.find((each) => each.address === address);

/** The members know the keys that theirs have replaced, even if one commit has both steps of a rotation. */
export function ownHistoryOf(
  { fingerprints }: ClusterDirectory,
  history: GitHistory | null,
  members: readonly Host[],
): GitHistory | null {
  return (
    history &&
    withOwnServers(history, [...fingerprints, ...members.flatMap(({ state }) => keyHistoryOf(state))])
  );
}

/** The entry of a server ends with its client address, and a removal with its count. */
const isAppliedIn = ({ applied }: Commit, address: string): boolean =>
  applied.some((each) => each.startsWith(`${address} `) && !/ \d+$/.test(each));

/** Returns true if the commit lists a server that its `applied.json` records as removed. */
export function listsRemovedServer(commit: Commit, address: string): boolean {
  return (
    entryIn(commit.servers, address) !== undefined &&
    !isAppliedIn(commit, address) &&
    commit.applied.some((each) => each.startsWith(`${address} `))
  );
}

/** Returns the commits that have added a server's line, newest first. */
function additionsOf(address: string, history: GitHistory | null): readonly Commit[] {
  const listing = history?.commits.filter(({ servers }) => entryIn(servers, address) !== undefined) ?? [];
  const byId = new Map(history?.commits.map((each) => [each.id, each]));
  const additions: Commit[] = [];
  for (const commit of listing.toReversed()) {
    const parents = commit.parents.flatMap((id) => byId.get(id) ?? []);
    // A line that was deleted, applied and restored between two commits shows only as a removal in applied.json.
    const isRestoredAfter = (removal: string): boolean =>
      removal.startsWith(`${address} `) &&
      !parents.some(({ applied }) => applied.includes(removal)) &&
      !endsEarlierLine(removal, selectAncestors(additions, commit, history), history);
    const isRestored = !isAppliedIn(commit, address) && commit.applied.some(isRestoredAfter);
    if (isRestored || parents.every(({ servers }) => entryIn(servers, address) === undefined))
      additions.unshift(commit);
  }
  return additions;
}

/** Returns true if a removal has ended the line that this commit added. */
const ends = (removal: string, commit: Commit): boolean => removal.split(" ")[1] === shortIdOf(commit);

/** Returns true if one of the additions has already brought the line back after this removal. */
function endsEarlierLine(removal: string, additions: readonly Commit[], history: GitHistory | null): boolean {
  const ended = additions.filter((each) => ends(removal, each));
  return additions.some((each) => selectAncestors(ended, each, history).length > 0);
}

/** Two branches can add the same line, and then neither has added it again. */
function selectAncestors(
  commits: readonly Commit[],
  { parents }: Commit,
  history: GitHistory | null,
): readonly Commit[] {
  const ids = new Set(parents);
  for (const each of commits.length > 0 ? (history?.commits ?? []) : [])
    if (ids.has(each.id)) for (const id of each.parents) ids.add(id);
  return commits.filter(({ id }) => ids.has(id));
}

/** Returns true if a commit has added the server to `applied.json`. */
function recordsJoin(commit: Commit, address: string, history: GitHistory | null): boolean {
  return (
    isAppliedIn(commit, address) &&
    !history?.commits.some((each) => commit.parents.includes(each.id) && isAppliedIn(each, address))
  );
}

/** A revert also restores an `applied.json` that has not seen the removal, so the ancestors count too. */
function hasSeen(commit: Commit, removal: string, history: GitHistory | null): boolean {
  const seeing = history?.commits.filter(({ applied }) => applied.includes(removal)) ?? [];
  return seeing.includes(commit) || selectAncestors(seeing, commit, history).length > 0;
}

/** Returns the record of the next removal of a server. */
export function removalOf(address: string, history: GitHistory | null, removals: readonly string[]): string {
  const [addition] = additionsOf(address, history);
  const count = removals.filter((each) => each.startsWith(`${address} `)).length;
  return `${address} ${addition === undefined ? UNCOMMITTED : shortIdOf(addition)} ${count + 1}`;
}

/** Returns the servers that a setup has delisted but not yet uninstalled, and that have not joined again. */
export function findUnfinishedRemovals(members: readonly Host[]): readonly string[] {
  const states = members.map(({ state }) => state);
  return [...new Set(states.flatMap(({ record }) => record.leaving))].filter(
    (address) =>
      !states.some(({ record, peers }) => record.leaving.includes(address) && peers.includes(address)),
  );
}

/**
 * Returns the servers whose line the checkout has deleted without ever committing it, if the servers have a commit that it is
 * missing. A removal could not name the line that such a commit has added, which would then bring the server back.
 */
export function findUncommittedDeletions(
  { servers: wanted, baseline }: ClusterDirectory,
  history: GitHistory | null,
  members: readonly Host[],
): readonly string[] {
  const [applied] = selectNewest(members)[0]?.state.record.commits ?? [];
  if (
    history === null ||
    applied === undefined ||
    history.commits.some((each) => shortIdOf(each) === applied)
  )
    return [];
  const leaving = findUnfinishedRemovals(members);
  return formerServersOf(wanted, baseline.servers.map(parseEntry))
    .map(({ address }) => address)
    .filter((address) => !leaving.includes(address) && additionsOf(address, history).length === 0);
}

/** Returns the servers of `cluster.yaml` before its pending edit, and the removals that this list takes into account. */
export function resolveServerList(
  { servers: wanted, baseline }: ClusterDirectory,
  history: GitHistory | null,
  members: readonly Host[],
): Pick<Baseline, "servers" | "removals"> {
  const records = members.map(({ state }) => state.record);
  const recorded = [...new Set(records.flatMap((each) => each.removals))];
  const appliedCommits = new Set(records.flatMap(({ commits }) => commits));
  const applied = baseline.servers.map(parseEntry);
  const unfinished = findUnfinishedRemovals(members);
  const listed = new Set(members.flatMap(({ state }) => (state.pending === "join" ? [] : state.peers)));
  const factsOf = (address: string) => {
    const removals = recorded.filter((each) => each.startsWith(`${address} `));
    const [addition, ...others] = additionsOf(address, history);
    const earlier = addition === undefined ? [] : selectAncestors(others, addition, history);
    // A shallow clone cannot tell which commit has added a line that its oldest commit has.
    const isCut = history?.isShallow === true && addition?.parents.length === 0;
    // A commit may only record an earlier join, which a removal from another checkout has already ended.
    const isOvertaken = (removal: string, commit: Commit): boolean =>
      recordsJoin(commit, address, history) &&
      !hasSeen(commit, removal, history) &&
      !earlier.some((each) => ends(removal, each));
    const isEnded = addition !== undefined && removals.some((each) => isCut || ends(each, addition));
    return {
      isApplied: entryIn(applied, address) !== undefined,
      isSeen: removals.every((each) => baseline.removals.includes(each)),
      // A commit that has seen the removal and restores the line is an addition of its own. Otherwise, a merge has joined the two.
      isSeenInCommit: removals.every((each) => history?.commits[0].applied.includes(each)),
      // A server that was named to join again has kept its line, so only a commit's applied.json shows that.
      isRejoinCommitted:
        removals.length > 0 &&
        history?.commits.some(
          (commit) =>
            entryIn(commit.servers, address) !== undefined &&
            isAppliedIn(commit, address) &&
            removals.every((each) => commit.applied.includes(each)),
        ) === true,
      addition,
      isAddedAgain: earlier.length > 0,
      isEnded,
      isSpent: isEnded || (addition !== undefined && removals.some((each) => isOvertaken(each, addition))),
    };
  };
  const isAdded = ({ address }: ServerEntry): boolean => {
    const { isApplied, isSeen, isSeenInCommit, addition, isAddedAgain, isEnded, isSpent } = factsOf(address);
    if (entryIn(history?.commits[0].servers, address) === undefined)
      return !isApplied || (addition !== undefined && !isSeen);
    // If the removal did not know the commit, a pull may have brought its line and kept the checkout's own applied.json.
    if (isSpent) return isEnded && !isApplied && isSeen && !isSeenInCommit;
    // A merge can combine a new line with the applied.json of an earlier one, which has been removed since.
    const isNewLine = !isSeen && addition !== undefined && !isAppliedIn(addition, address);
    return !isApplied || isAddedAgain || isNewLine;
  };
  const isRemoved = ({ address }: ServerEntry): boolean => {
    const { isApplied, isSeen, isRejoinCommitted, addition, isSpent } = factsOf(address);
    if (unfinished.includes(address) || (isApplied && isSeen) || isRejoinCommitted) return true;
    // A server whose join was interrupted is not listed, but may have the cluster key.
    return (
      addition !== undefined && !isSpent && (listed.has(address) || appliedCommits.has(shortIdOf(addition)))
    );
  };
  const former = formerServersOf(wanted, [
    ...applied,
    ...(history?.commits.flatMap(({ servers }) => servers ?? []) ?? []),
    ...unfinished.map((address) => ({ address, ssh: address, client: address })),
  ]);
  const kept = wanted.filter((each) => !isAdded(each)).map((each) => entryIn(applied, each.address) ?? each);
  // A server that was removed by hand or by an earlier release must be able to join again.
  const unrecorded = former.filter((each) => {
    const { addition, isSpent } = factsOf(each.address);
    const isCommitted = entryIn(history?.commits[0].servers, each.address) === undefined;
    return addition !== undefined && isCommitted && !isSpent && !isRemoved(each);
  });
  return {
    servers: [...kept, ...former.filter(isRemoved)].map(formatEntry).toSorted(byCodeUnit),
    removals: [
      ...new Set([
        ...baseline.removals,
        ...recorded,
        ...unrecorded.map(({ address }) => removalOf(address, history, recorded)),
      ]),
    ].toSorted(byCodeUnit),
  };
}

/**
 * Returns the removals that `applied.json` may list. It omits those of servers that the checkout has never had, because together with a
 * line from another branch, they would look like a deliberate return. It also omits the new removals of a server that it still
 * lists, because that server would look as if it had joined again.
 *
 * @param outdated the servers that `applied.json` keeps, although they have left or are leaving
 */
export function selectOwnRemovals(
  { servers, baseline, history }: ClusterDirectory & { readonly history: GitHistory | null },
  applied: Baseline,
  members: readonly string[],
  outdated: readonly string[],
): readonly string[] {
  const own = [
    ...servers,
    ...[...baseline.servers, ...applied.servers, ...applied.removals].map(parseEntry),
    ...(history?.commits.flatMap((each) => each.servers ?? []) ?? []),
  ];
  const addresses = new Set([...members, ...own.map(({ address }) => address)]);
  const present = members.length > 0 ? members : servers.map(({ address }) => address);
  // A pull may still bring the line that such a removal has ended.
  const endsMissingCommit = (removal: string): boolean =>
    removal.split(" ")[1] !== UNCOMMITTED && history?.commits.some((each) => ends(removal, each)) === false;
  return baseline.removals.filter((each) => {
    const { address } = parseEntry(each);
    const isMisleading =
      outdated.includes(address) || (!present.includes(address) && endsMissingCommit(each));
    return applied.removals.includes(each) || (addresses.has(address) && !isMisleading);
  });
}

/** Returns the first entry of each address that is not wanted. */
function formerServersOf(
  wanted: readonly ServerEntry[],
  entries: readonly ServerEntry[],
): readonly ServerEntry[] {
  const byAddress = new Map(entries.toReversed().map((each) => [each.address, each]));
  return [...byAddress.values()].filter(({ address }) => entryIn(wanted, address) === undefined);
}

/**
 * Returns the servers that discovery must log in to besides the members' peers: those of `cluster.yaml`, and the ones that
 * it removes. Until a member is found, that includes the previous list, because an edit may replace every server.
 */
export function findServersToVisit(
  directory: ClusterDirectory,
  wholeHistory: GitHistory | null,
  members: readonly Host[],
): readonly ServerEntry[] {
  const { servers: wanted } = directory;
  const history = ownHistoryOf(directory, wholeHistory, members);
  const before = resolveServerList(directory, history, members).servers.map(parseEntry);
  // A revert may have restored the fingerprint of an earlier key, which only a member can link to the present one.
  const previous =
    wholeHistory?.commits.find(({ servers }) => formerServersOf(wanted, servers ?? []).length > 0)?.servers ??
    [];
  return [...wanted, ...formerServersOf(wanted, members.length > 0 ? before : [...before, ...previous])];
}

/** Returns true if two removals end the same line of `cluster.yaml`. */
export const isSameListing = (a: string, b: string): boolean =>
  a.replace(/\d+$/, "") === b.replace(/\d+$/, "");
