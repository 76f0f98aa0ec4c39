/**
 * Compares the cluster directory with the servers, and decides what applying it means.
 *
 * Revocations are planned apart from the rest, and no obstacle applies to them. They come from the difference between a
 * checkout and its own baseline, so a stale checkout revokes what its user removed, but not what colleagues have added.
 */
import { type Fault, faultOf } from "../fault.ts";
import { descendsFrom, digestOf, EMPTY_RECORD, nextRevision, type Revision } from "../files/applied-state.ts";
import { type Formats, renderFiles } from "../files/formats.ts";
import { fileOf, type Grant, grantsOf, idOf, isRetired, peerGrantOf, PEERS_NAME } from "../files/grants.ts";
import type { Files } from "../files/managed-files.ts";
import { filesWithPeersOf, type Server } from "../hosts/host.ts";
import { selectNewest } from "../hosts/membership.ts";
import { findMissingMajority, type Roster } from "../hosts/roster.ts";
import { type Checkout, commitsToRecord } from "./baseline.ts";
import { findHazards } from "./hazards.ts";
import {
  findChangedLevels,
  findEditedServers,
  findHeldRemovals,
  findHiddenKeyFiles,
  findReturningGrants,
  findStaleness,
  findUnexplainedMembers,
  withSurvivingGrants,
} from "./obstacles.ts";

export type Revocation = {
  readonly server: Server;
  /** The grants that the server still has, with their lines. */
  readonly grants: ReadonlyMap<Grant, string>;
};

export type Edit = {
  readonly directory: Checkout;
  readonly revision: Revision;
  readonly generation: number;
  readonly commits: readonly string[];
  readonly revocations: readonly Revocation[];
  /** False if at most the files on the servers have been edited. */
  readonly isPending: boolean;
  /** True if the edit takes access away from a key, a token or a server, even if no revocation can do that yet. */
  readonly removesAccess: boolean;
  /** The faults that prevent everything but the revocations. */
  readonly obstacles: readonly Fault[];
};

export type EditOptions = {
  readonly overwrites: boolean;
  /** True between the record of the revision in the checkout and that on the servers. */
  readonly isRecorded: boolean;
};

export function compareEdit(
  directory: Checkout,
  roster: Roster,
  { overwrites, isRecorded }: EditOptions,
  formats: Formats,
): Edit {
  const { baseline, source, hidden, isFrozen } = directory;
  const { members } = roster;
  const problems = formats.findProblems(directory);
  const grants = grantsOf(source, formats);
  const held = members.flatMap(({ state }) => [...grantsOf(state.files, formats).keys()]);
  const withdrawn = isFrozen
    ? []
    : [...(overwrites ? held : []), ...baseline.grants, ...directory.revoked].filter(
        (each) => !grants.has(each),
      );
  // A typing error in a key file must not revoke its keys.
  const isReadable = (grant: Grant): boolean =>
    ![...hidden, ...problems.map(({ name }) => name)].some((name) =>
      `${fileOf(grant)}/`.startsWith(`${name}/`),
    );
  const delisted = isFrozen
    ? []
    : [...roster.dead.map(({ address }) => address), ...roster.gone].map(peerGrantOf);
  const removed = [...withdrawn.filter(isReadable), ...delisted];
  const earlier = baseline.revoked.filter(
    (each) => !isFrozen && fileOf(each) !== PEERS_NAME && !grants.has(each),
  );
  // A later revision may have restored a key on purpose.
  const isAhead = ({ state: { record } }: Server): boolean =>
    descendsFrom(record, baseline) && !descendsFrom(baseline, record);
  const revocations = members.flatMap((server) => {
    const own = grantsOf(filesWithPeersOf(server.state), formats);
    // A key that moves to another file must keep working, so it changes together with the settings.
    const moving = [...grants.keys()].filter((each) => !own.has(each) && !isRetired(each)).map(idOf);
    const found = [...own].filter(
      ([each]) =>
        (removed.includes(each) || (!isAhead(server) && earlier.includes(each))) &&
        !moving.includes(idOf(each)),
    );
    return found.length === 0 ? [] : [{ server, grants: new Map(found) }];
  });
  const records = members.map(({ state }) => state.record);
  // A key that moves within keys/ keeps working, so reverting the move restores nothing.
  const isRestricted = (grant: Grant): boolean => grant.startsWith("keys/");
  const isNew = (grant: Grant): boolean => held.filter((each) => each === grant).length < members.length;
  const isRenamed = (grant: Grant): boolean =>
    isRestricted(grant) &&
    [...grants.keys()].some((each) => isRestricted(each) && idOf(each) === idOf(grant) && isNew(each));
  const revoked = [
    ...baseline.revoked,
    ...[...removed, ...held].filter((each) => !isRenamed(each)),
    ...records.flatMap((each) => [...each.revoked, ...each.revokedSince]),
  ].filter((each) => !grants.has(each));
  let revision = nextRevision(baseline, source, revoked);
  if (overwrites && !records.every((each) => descendsFrom(revision, each))) {
    const history = [...new Set([baseline, ...records].flatMap((each) => each.history))];
    revision = nextRevision({ history, content: "", revoked }, source, revoked);
  }
  const generation = generationOf(revision, members);
  const commits = commitsToRecord(
    directory,
    revision,
    selectNewest(members)[0]?.state.record ?? EMPTY_RECORD,
    overwrites,
  );
  const staleness = findStaleness(directory, revision, members);
  const removesAccess =
    (staleness.length === 0 && members.some((each) => losesKeyFile(each, source, formats))) ||
    revocations.length + roster.leaving.length > 0 ||
    roster.dead.some(({ server }) => server !== null) ||
    findHeldRemovals(directory, roster).length > 0 ||
    withdrawn.some((each) => held.includes(each)) ||
    members.some(
      (server) => !isAhead(server) && earlier.some((each) => grantsOf(server.state.files, formats).has(each)),
    );
  const isPending =
    removesAccess ||
    [problems, hidden, roster.added, roster.additionFaults, roster.dead].some(({ length }) => length > 0) ||
    records.some((each) => each.generation !== generation);
  const findDivergence = (): readonly Fault[] => [
    ...(isRecorded ? [] : findReturningGrants(directory, roster, formats)),
    ...findEditedServers(directory, members, formats),
    ...findUnexplainedMembers(directory, roster),
    ...findHeldRemovals(directory, roster),
  ];
  const mistakes = [
    ...problems.map(({ message }) => message),
    ...findHazards(directory, members, formats).added,
  ];
  const faults = [
    ...findHiddenKeyFiles(directory),
    ...mistakes.map((message) => faultOf("invalid_configuration", null, message)),
    ...roster.conflicts,
    ...roster.additionFaults,
    ...(overwrites || staleness.length > 0 ? staleness : findDivergence()),
    ...findChangedLevels(source, members, formats),
    ...findMissingMajority(roster),
  ];
  const surviving = members.flatMap((server) => {
    const revoking = revocations.find((each) => each.server === server)?.grants;
    return [...grantsOf(server.state.files, formats)].filter(
      ([grant]) => !grants.has(grant) && !isRetired(grant) && revoking?.has(grant) !== true,
    );
  });
  const obstacles = withSurvivingGrants(faults, new Map(surviving), formats);
  return { directory, revision, generation, commits, revocations, isPending, removesAccess, obstacles };
}

/** Returns true if an edit removes a name from `upload-keys` or `download-keys` of a server's base directory. */
function losesKeyFile({ state, address }: Server, source: Files, formats: Formats): boolean {
  const wanted = formats.layoutOf(renderFiles(source, address, formats)).baseDirectories;
  return formats
    .layoutOf(state.files)
    .baseDirectories.some(({ name, keyUses }) =>
      wanted.some((each) => each.name === name && keyUses.some((use) => !each.keyUses.includes(use))),
    );
}

/** Returns the generation of a revision: that of the servers which have it, but higher than that of all others. */
function generationOf(revision: Revision, members: readonly Server[]): number {
  const next = ({ state: { record } }: Server): number =>
    record.generation + Number(digestOf(record) !== digestOf(revision) || record.revokedSince.length > 0);
  return Math.max(1, ...members.map(next));
}
