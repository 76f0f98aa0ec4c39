/**
 * Compares the cluster directory with the servers, and decides what applying it means.
 *
 * Revocations are planned apart from the rest, and no obstacle applies to them. They come from the difference between a
 * checkout and its own baseline, so a stale checkout revokes what its user removed, but not what colleagues have added.
 */
import { type Fault, faultOf } from "../fault.ts";
import {
  type ClusterDirectory,
  descendsFrom,
  digestOf,
  nextRevision,
  type Revision,
} from "../files/applied-state.ts";
import { type Formats, renderFiles } from "../files/formats.ts";
import {
  describeGrant,
  fileOf,
  type Grant,
  grantsOf,
  idOf,
  isRetired,
  peerGrantOf,
  PEERS_NAME,
} from "../files/grants.ts";
import { type Files, hashOf } from "../files/managed-files.ts";
import { editedFilesOf, filesWithPeersOf, type Server } from "../hosts/host.ts";
import { findMissingMajority, type Roster } from "../hosts/roster.ts";

export type Revocation = {
  readonly server: Server;
  /** The grants that the server still has, with their lines. */
  readonly grants: ReadonlyMap<Grant, string>;
};

export type Edit = {
  readonly directory: ClusterDirectory;
  readonly revision: Revision;
  readonly generation: number;
  readonly revocations: readonly Revocation[];
  /** False if at most the files on the servers have been edited. */
  readonly isPending: boolean;
  /** The faults that prevent everything but the revocations. */
  readonly obstacles: readonly Fault[];
};

export function compareEdit(
  directory: ClusterDirectory,
  roster: Roster,
  overwrites: boolean,
  formats: Formats,
): Edit {
  const { baseline, source } = directory;
  const { members } = roster;
  const problems = formats.findProblems(directory);
  const grants = grantsOf(source, formats);
  // A typing error in a key file must not revoke its keys.
  const isReadable = (grant: Grant): boolean =>
    !problems.some(({ name }) => `${fileOf(grant)}/`.startsWith(`${name}/`));
  const removed = [
    ...baseline.grants.filter((each) => !grants.has(each) && isReadable(each)),
    ...[...roster.dead.map(({ address }) => address), ...roster.gone].map(peerGrantOf),
  ];
  const earlier = baseline.revoked.filter((each) => fileOf(each) !== PEERS_NAME && !grants.has(each));
  const revocations = members.flatMap((server) => {
    const { record } = server.state;
    // A later revision may have restored a key on purpose.
    const isAhead = descendsFrom(record, baseline) && !descendsFrom(baseline, record);
    const held = grantsOf(filesWithPeersOf(server.state), formats);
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
      ...grantsOf(state.files, formats).keys(),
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
    ...problems.map(({ message }) => faultOf("invalid_configuration", null, message)),
    ...roster.conflicts,
    ...roster.additionFaults,
    ...(overwrites ? [] : findDivergence(directory, revision, members, formats)),
    ...findChangedLevels(source, members, formats),
    ...findMissingMajority(roster),
  ];
  return { directory, revision, generation, revocations, isPending, obstacles };
}

/** Returns the generation of a revision: that of the servers which have it, but higher than that of all others. */
function generationOf(revision: Revision, members: readonly Server[]): number {
  const next = ({ state: { record } }: Server): number =>
    record.generation + Number(digestOf(record) !== digestOf(revision) || record.revokedSince.length > 0);
  return Math.max(1, ...members.map(next));
}

/** Returns the files that were edited on a server, and that applying the directory would replace without an import. */
export function unknownEditsOf(
  { state, address }: Server,
  { source, baseline }: ClusterDirectory,
  formats: Formats,
): readonly string[] {
  const wanted = renderFiles(source, address, formats);
  return editedFilesOf(state).filter((name) => {
    const text = state.files.get(name);
    return text !== wanted.get(name) && !baseline.imported.includes(`${name} ${hashOf(text)}`);
  });
}

function findDivergence(
  directory: ClusterDirectory,
  revision: Revision,
  members: readonly Server[],
  formats: Formats,
): readonly Fault[] {
  const { path, source, baseline } = directory;
  const newer = members
    .filter(({ state }) => !descendsFrom(revision, state.record))
    .map(({ label }) => label);
  if (newer.length > 0) {
    const message = `${path} does not descend from the configuration on ${newer.join(", ")}: update your checkout, or run \`ciruela setup --import\`; to discard the servers' changes, as after \`git revert\`, add --overwrite`;
    return [{ reason: "stale_checkout", host: null, message }];
  }
  const restored = [...grantsOf(source, formats)].filter(
    ([grant]) =>
      !baseline.revoked.includes(grant) &&
      members.some(({ state }) => state.record.revokedSince.includes(grant)),
  );
  return [
    ...restored.map(
      ([grant, line]): Fault => ({
        reason: "stale_checkout",
        host: null,
        message: `${describeGrant(grant, line, formats)} has been revoked, but ${path} still has it: remove its line, or restore it with --overwrite`,
      }),
    ),
    ...members.flatMap((server): Fault[] => {
      const names = unknownEditsOf(server, directory, formats);
      const message = `${names.join(", ")} ${names.length === 1 ? "was" : "were"} edited on this server: keep the edit with \`ciruela setup --import\`, or discard it with --overwrite`;
      return names.length === 0 ? [] : [{ reason: "edited_on_server", host: server.label, message }];
    }),
  ];
}

function findChangedLevels(source: Files, members: readonly Server[], formats: Formats): readonly Fault[] {
  const names = members.flatMap(({ state, address }) => {
    const served = formats
      .layoutOf(state.files)
      .baseDirectories.filter(({ name }) => !editedFilesOf(state).includes(`configs/${name}.yaml`));
    const wanted = formats.layoutOf(renderFiles(source, address, formats)).baseDirectories;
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
