/**
 * Compares the cluster directory with the servers, and decides what applying it means.
 *
 * Revocations are planned apart from the rest, and no obstacle applies to them. They come from the difference between a
 * checkout and its own baseline, so a stale checkout revokes what its user removed, but not what colleagues have added.
 */
import { join, sep } from "node:path";
import { descendsFrom, digestOf, nextRevision, type Revision } from "../directory/applied-state.ts";
import type { ClusterDirectory } from "../directory/cluster-directory.ts";
import {
  describeGrant,
  fileOf,
  type Grant,
  grantsOf,
  idOf,
  isRetired,
  peerGrantOf,
  PEERS_NAME,
} from "../directory/grants.ts";
import { type Files, hashOf, normaliseText, renderFiles, withFile } from "../directory/managed-files.ts";
import { findSourceProblems } from "../directory/validate-source.ts";
import { type Fault, faultsOfProblems } from "../failure.ts";
import { editedFilesOf, type HostState, PEERS_FILE } from "../host-state.ts";
import type { Server } from "../network-check.ts";
import { majorityOf, type Roster } from "../roster.ts";
import { baseDirectoriesOf } from "../server-layout.ts";

export type Revocation = {
  readonly server: Server;
  /** The grants that the server still has, with their lines. */
  readonly grants: ReadonlyMap<Grant, string>;
};

export type Edit = {
  readonly directory: ClusterDirectory;
  readonly revision: Revision;
  readonly revocations: readonly Revocation[];
  /** False if at most the files on the servers have been edited. */
  readonly isPending: boolean;
  /** The faults that prevent everything but the revocations. */
  readonly obstacles: readonly Fault[];
};

export function planEdit(directory: ClusterDirectory, roster: Roster, overwrites: boolean): Edit {
  const { baseline, source } = directory;
  const { members } = roster;
  const problems = findSourceProblems(directory);
  const grants = grantsOf(source);
  // A typing error in a key file must not revoke its keys.
  const isReadable = (grant: Grant): boolean =>
    !problems.some(({ file }) => `${join(directory.path, fileOf(grant))}${sep}`.startsWith(`${file}${sep}`));
  const removed = [
    ...baseline.grants.filter((each) => !grants.has(each) && isReadable(each)),
    ...[...roster.dead.map(({ address }) => address), ...roster.gone].map(peerGrantOf),
  ];
  const earlier = baseline.revoked.filter((each) => fileOf(each) !== PEERS_NAME && !grants.has(each));
  const revocations = members.flatMap((server) => {
    const { record } = server.state;
    // A later revision may have restored a key on purpose.
    const isAhead = descendsFrom(record, baseline) && !descendsFrom(baseline, record);
    const held = grantsOf(filesWithPeersOf(server.state));
    // A key that moves to another file must keep working, so it changes together with the settings.
    const moving = [...grants.keys()].filter((each) => !held.has(each) && !isRetired(each)).map(idOf);
    const found = [...held].filter(
      ([each]) =>
        (removed.includes(each) || (!isAhead && earlier.includes(each))) && !moving.includes(idOf(each)),
    );
    return found.length === 0 ? [] : [{ server, grants: new Map(found) }];
  });
  const records = members.map(({ state }) => state.record);
  const revoked = [
    ...baseline.revoked,
    ...removed,
    ...members.flatMap(({ state }) => [
      ...state.record.revoked,
      ...state.record.revokedSince,
      ...grantsOf(state.files).keys(),
    ]),
  ].filter((each) => !grants.has(each));
  let revision = nextRevision(baseline, source, revoked);
  if (overwrites && !records.every((each) => descendsFrom(revision, each))) {
    const history = [...new Set([baseline, ...records].flatMap((each) => each.history))];
    revision = nextRevision({ history, content: "", revoked }, source, revoked);
  }
  const generation = generationOf(revision, members);
  const isPending =
    [problems, revocations, roster.added, roster.additionFaults, roster.leaving, roster.dead].some(
      ({ length }) => length > 0,
    ) || records.some((each) => each.generation !== generation);
  const obstacles = [
    ...faultsOfProblems(problems),
    ...roster.conflicts,
    ...roster.additionFaults,
    ...(overwrites ? [] : findDivergence(directory, revision, members)),
    ...findChangedLevels(source, members),
    ...findMissingMajority(roster),
  ];
  return { directory, revision, revocations, isPending, obstacles };
}

export function filesWithPeersOf({ files, configuration }: HostState): Files {
  return withFile(files, PEERS_NAME, normaliseText(configuration.get(PEERS_FILE)?.content?.toString() ?? ""));
}

/** Returns the generation of a revision: that of the servers which have it, but higher than that of all others. */
export function generationOf(revision: Revision, members: readonly Server[]): number {
  const next = ({ state: { record } }: Server): number =>
    record.generation + Number(digestOf(record) !== digestOf(revision) || record.revokedSince.length > 0);
  return Math.max(1, ...members.map(next));
}

/** Returns the files that were edited on a server, and that applying the directory would replace without an import. */
export function unknownEditsOf(
  { state, address }: Server,
  { source, baseline }: ClusterDirectory,
): readonly string[] {
  const wanted = renderFiles(source, address);
  return editedFilesOf(state).filter((name) => {
    const text = state.files.get(name);
    return text !== wanted.get(name) && !baseline.imported.includes(`${name} ${hashOf(text)}`);
  });
}

function findDivergence(
  directory: ClusterDirectory,
  revision: Revision,
  members: readonly Server[],
): readonly Fault[] {
  const { path, source, baseline } = directory;
  const newer = members
    .filter(({ state }) => !descendsFrom(revision, state.record))
    .map(({ label }) => label);
  if (newer.length > 0) {
    const message = `${path} does not descend from the configuration on ${newer.join(", ")}: update your checkout, or run \`ciruela setup --import\`; to discard the servers' changes, as after \`git revert\`, add --overwrite`;
    return [{ reason: "stale_checkout", host: null, message }];
  }
  const restored = [...grantsOf(source)].filter(
    ([grant]) =>
      !baseline.revoked.includes(grant) &&
      members.some(({ state }) => state.record.revokedSince.includes(grant)),
  );
  return [
    ...restored.map(
      ([grant, line]): Fault => ({
        reason: "stale_checkout",
        host: null,
        message: `${describeGrant(grant, line)} has been revoked, but ${path} still has it: remove its line, or restore it with --overwrite`,
      }),
    ),
    ...members.flatMap((server): Fault[] => {
      const names = unknownEditsOf(server, directory);
      const message = `${names.join(", ")} ${names.length === 1 ? "was" : "were"} edited on this server: keep the edit with \`ciruela setup --import\`, or discard it with --overwrite`;
      return names.length === 0 ? [] : [{ reason: "edited_on_server", host: server.label, message }];
    }),
  ];
}

function findChangedLevels(source: Files, members: readonly Server[]): readonly Fault[] {
  const names = members.flatMap(({ state, address }) => {
    const served = baseDirectoriesOf(state.files).filter(
      ({ name }) => !editedFilesOf(state).includes(`configs/${name}.yaml`),
    );
    const wanted = baseDirectoriesOf(renderFiles(source, address));
    return served
      .filter(({ name, levels }) => wanted.some((each) => each.name === name && each.levels !== levels))
      .map(({ name }) => name);
  });
  return Array.from(new Set(names), (name) => ({
    reason: "invalid_configuration",
    host: null,
    message: `configs/${name}.yaml changes num-levels, which would hide its deployed paths: add another base directory, or remove this one first`,
  }));
}

export function findMissingMajority(roster: Roster): readonly Fault[] {
  const count = [...roster.members, ...roster.blank].filter(
    ({ isLocked, address }) => isLocked && roster.listed.includes(address),
  ).length;
  const remedy =
    roster.absent.length === 0
      ? "wait for the other setup"
      : "start the others, or remove dead ones from cluster.yaml";
  const message = `setup has locked ${count} of ${roster.listed.length} servers, but needs a majority for anything but a revocation: ${remedy}`;
  return count >= majorityOf(roster) || roster.listed.length === 0
    ? []
    : [{ reason: "no_majority", host: null, message }];
}
