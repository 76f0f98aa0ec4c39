/** The reasons to refuse an edit. None of them delays a revocation. */
import { type Fault, faultOf } from "../fault.ts";
import {
  CLUSTER_FILE,
  type ClusterDirectory,
  descendsFrom,
  parseEntry,
  type Revision,
  type ServerRecord,
} from "../files/applied-state.ts";
import { type Formats, renderFiles } from "../files/formats.ts";
import { describeGrant, type Grant, grantsOf, idOf, isRetired } from "../files/grants.ts";
import { type Files, hashOf } from "../files/managed-files.ts";
import { editedFilesOf, type Server } from "../hosts/host.ts";
import { selectNewest } from "../hosts/membership.ts";
import type { Roster } from "../hosts/roster.ts";
import type { Checkout } from "./baseline.ts";
import { listsRemovedServer } from "./server-list.ts";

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

const describeOrigin = ({ origin }: ServerRecord): string => (origin === "" ? "" : ` (applied by ${origin})`);

/** Returns why a checkout may not replace the servers' revision. */
export function findStaleness(
  { path, history, supersededBy }: Checkout,
  revision: Revision,
  members: readonly Server[],
): readonly Fault[] {
  const newer = members.filter(({ state }) => !descendsFrom(revision, state.record));
  const record = selectNewest(newer)[0]?.state.record;
  const stale = (message: string): readonly Fault[] => [faultOf("stale_checkout", null, message)];
  if (supersededBy !== null)
    return stale(
      `the servers have a later commit of ${path} than this checkout${describeOrigin(supersededBy)}: run \`git pull\`, or the CI job of the newest commit; to undo a commit, use \`git revert\``,
    );
  if (record === undefined) return [];
  const cause = `${path} does not descend from the configuration on ${newer.map(({ label }) => label).join(", ")}${describeOrigin(record)}`;
  return stale(
    history?.isShallow === true
      ? `${cause}, as far as this shallow clone shows: ${UNSHALLOW}`
      : `${cause}: update your checkout, or run \`ciruela setup --import\`; to discard the servers' changes, add --overwrite`,
  );
}

const UNSHALLOW =
  "clone without `--depth` and `--filter`, run `git fetch --unshallow`, or set `fetch-depth: 0` in GitHub Actions or `GIT_DEPTH: 0` in GitLab CI";

/**
 * A shallow clone cannot tell a member whose line a commit has deleted from one that never had a line. Nor can it tell a
 * removed server that a commit has added again from one whose line came from an older branch.
 */
export function findUnexplainedMembers(
  { servers, baseline, history }: Checkout,
  roster: Roster,
): readonly Fault[] {
  if (history === null) return [];
  // The same applies if the directory had another path, or if its cluster.yaml is encrypted.
  const isUnreadable = history.otherAncestors.length > 0 || history.commits[0].isOpaque === true;
  if (!history.isShallow && !isUnreadable) return [];
  const [clone, remedy] = history.isShallow
    ? ["this shallow clone", UNSHALLOW]
    : ["its readable history", "run `ciruela setup --import`, commit the result, and repeat your edit"];
  const known = [...servers, ...baseline.servers.map(parseEntry)];
  const unknown = roster.listed.filter((address) => !known.some((each) => each.address === address));
  const present = [...roster.listed, ...[...roster.blank, ...roster.added].map(({ address }) => address)];
  const removed = servers
    .map(({ address }) => address)
    .filter((address) => !present.includes(address) && listsRemovedServer(history.commits[0], address));
  const causes = [
    unknown.length > 0 &&
      `does not list ${unknown.join(", ")}, and ${clone} does not show whether a commit has deleted that line`,
    removed.length > 0 &&
      `lists ${removed.join(", ")} after a removal, and ${clone} does not show whether a commit has added that line again`,
  ];
  return causes.flatMap((cause) =>
    cause === false ? [] : faultOf("stale_checkout", null, `${CLUSTER_FILE} ${cause}: ${remedy}`),
  );
}

/** Finds the deleted lines that `resolveServerList` holds back, because a commit of a colleague may have them. */
export function findHeldRemovals({ heldRemovals }: Checkout, { listed }: Roster): readonly Fault[] {
  return heldRemovals
    .filter((address) => listed.includes(address))
    .map((address) =>
      faultOf(
        "stale_checkout",
        null,
        `the servers have a commit that this checkout is missing, and that may add ${address}: run \`git pull\`, and delete its line again; to discard that commit, add --overwrite`,
      ),
    );
}

/** Finds the revoked keys and tokens that the checkout would restore, also under the name of another file. */
export function findReturningGrants(
  checkout: Checkout,
  { members, listed }: Roster,
  formats: Formats,
): readonly Fault[] {
  const { path, source, baseline, restorable } = checkout;
  // A run that is killed after it has written applied.json may have reached no server.
  const isEverywhere = (grant: Grant): boolean =>
    members.length >= listed.length &&
    members.every(({ state }) => grantsOf(state.files, formats).has(grant));
  const revoked = [...checkout.revoked, ...baseline.revoked.filter((each) => !isEverywhere(each))];
  const activeIdsOf = (grants: readonly Grant[]): readonly string[] =>
    grants.filter((each) => !isRetired(each)).map(idOf);
  const [revokedIds, liveIds] = [
    activeIdsOf(revoked),
    activeIdsOf(baseline.grants.filter((each) => !revoked.includes(each))),
  ];
  const returns = (grant: Grant): boolean =>
    revoked.includes(grant) ||
    (!isRetired(grant) && revokedIds.includes(idOf(grant)) && !liveIds.includes(idOf(grant)));
  return [...grantsOf(source, formats)]
    .filter(([grant]) => returns(grant) && !restorable.includes(grant))
    .map(([grant, line]) =>
      faultOf(
        "stale_checkout",
        null,
        `${describeGrant(grant, line, formats)} has been revoked, but ${path} has it: remove its line, or restore it with --overwrite`,
      ),
    );
}

export function findEditedServers(
  checkout: Checkout,
  members: readonly Server[],
  formats: Formats,
): readonly Fault[] {
  return members.flatMap((server) => {
    const names = unknownEditsOf(server, checkout, formats);
    const message = `${names.join(", ")} ${names.length === 1 ? "was" : "were"} edited on this server: keep the edit with \`ciruela setup --import\`, or discard it with --overwrite`;
    return names.length === 0 ? [] : faultOf("edited_on_server", server.label, message);
  });
}

export function findHiddenKeyFiles({ path, hidden }: Checkout): readonly Fault[] {
  return hidden.map((name) =>
    faultOf(
      "invalid_configuration",
      null,
      `${path}/${name} is missing, because Git ignores it: commit it with \`git add --force\` in the checkout that has it, or get it with \`ciruela setup --import\`; to revoke its keys, create an empty file`,
    ),
  );
}

export function findChangedLevels(
  source: Files,
  members: readonly Server[],
  formats: Formats,
): readonly Fault[] {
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

/** Adds to a refusal the keys and tokens that the checkout does not have, because its user may believe them to be revoked. */
export function withSurvivingGrants(
  [first, ...others]: readonly Fault[],
  surviving: ReadonlyMap<Grant, string>,
  formats: Formats,
): readonly Fault[] {
  if (first === undefined) return [];
  const names = Array.from(surviving, ([grant, line]) => describeGrant(grant, line, formats));
  const suffix =
    names.length === 0
      ? ""
      : `. The servers still accept what this checkout does not have: ${names.join(", ")}`;
  return [{ ...first, message: first.message + suffix }, ...others];
}
