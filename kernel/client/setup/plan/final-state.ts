/** Checks what status 0 promises: no listed server accepts a removed grant, or lists a removed server. */
import { findUnfinishedRemovals } from "../edit/server-list.ts";
import { faultOf } from "../fault.ts";
import { type ClusterDirectory, contentOf, formatEntry, revokedGrantsOf } from "../files/applied-state.ts";
import type { Formats } from "../files/formats.ts";
import {
  describeGrant,
  fileOf,
  grantsOf,
  idOf,
  isRetired,
  peerGrantOf,
  PEERS_NAME,
} from "../files/grants.ts";
import { byCodeUnit } from "../files/managed-files.ts";
import { filesWithPeersOf, type Server } from "../hosts/host.ts";
import { findSteps, type Step, type Warning } from "../steps.ts";
import type { Draft, Outcome, SetupState } from "./draft.ts";

/** Finds the revocations that have reached only some servers. A run that applies no edit would leave them so. */
export function findUnfinishedRevocations({ roster: { members, blank, gone }, formats }: Draft): Outcome {
  const revoked = revokedGrantsOf(members.map(({ state }) => state.record)).filter(
    (each) => fileOf(each) !== PEERS_NAME,
  );
  // The checkout may add such a server again, but that edit is not applied either.
  const delisted = findUnfinishedRemovals(members).filter(
    (address) => ![...members, ...blank].some(({ isNamed, names }) => isNamed && names.includes(address)),
  );
  const removed = [...revoked, ...[...gone, ...delisted].map(peerGrantOf)];
  return members.flatMap(({ label, state }) =>
    [...grantsOf(filesWithPeersOf(state), formats)]
      .filter(([grant]) => removed.includes(grant))
      .map(([grant, line]) =>
        faultOf(
          "keys_differ",
          label,
          `${describeGrant(grant, line, formats)} has been removed, but this server still has it: run \`ciruela setup\` in a current checkout of the cluster directory`,
        ),
      ),
  );
}

/** Returns the ways in which access outlasts the steps of a run, although the user may believe that it has ended. */
export function findRemainingAccess(
  steps: readonly Step[],
  servers: readonly Server[],
  { formats, request, discovery }: Pick<SetupState, "formats" | "request" | "discovery">,
): readonly Warning[] {
  const revoked = findSteps(steps, "revoke").flatMap(({ writes }) =>
    writes.flatMap(({ grants }) => [...grants.keys()]),
  );
  const held = new Map(servers.flatMap(({ state }) => [...grantsOf(state.files, formats)]));
  const messages = [...held]
    .filter(([grant]) => !isRetired(grant) && !revoked.includes(grant))
    .flatMap(([grant, line]) => {
      const removed = revoked.find((each) => idOf(each) === idOf(grant));
      return removed === undefined
        ? []
        : `${describeGrant(grant, line, formats)} still works, although ${fileOf(removed)} no longer has it: remove it there too`;
    });
  const isRotating = servers.some(({ state }) => state.keys.length > 1);
  const hasNewKey = findSteps(steps, "write_keys").some(({ keys }) =>
    keys.some(({ id }) => id === request.freshKey.id),
  );
  if (request.keyChange === null && isRotating)
    messages.push(
      "the servers accept more than one cluster key: finish the rotation with `ciruela setup --drop-old-key`",
    );
  if (request.keyChange === "rotate" && isRotating && !hasNewKey)
    messages.push(
      "no new cluster key was created, because an earlier rotation was unfinished: if the present key is exposed too, run `ciruela setup --drop-old-key`, and then rotate again",
    );
  const rotation = `${isRotating ? "finish the present rotation with `ciruela setup --drop-old-key`, and then " : ""}run \`ciruela setup --rotate-key\``;
  const unreached = new Set(
    findSteps(steps, "save_servers").flatMap((step) => (hasNewKey ? [] : step.unreached)),
  );
  const causeAt = (address: string): string =>
    discovery.unreachable.find(({ names }) => names.includes(address))?.faults[0]?.message ??
    "it belongs to another cluster";
  return [
    ...messages.map((message): Warning => ({ reason: "key_still_accepted", message })),
    ...Array.from(
      unreached,
      (address): Warning => ({
        reason: "key_left_behind",
        message: `${address} was removed without its help, and may still have the cluster key: if it could return or was stolen, ${rotation} (${causeAt(address)})`,
      }),
    ),
  ];
}

/** Compares the directory of another cluster with its `applied.json`, because this run does not connect to its servers. */
export function findPendingEdit(
  { source, servers, baseline }: ClusterDirectory,
  formats: Formats,
): "revocation" | "edit" | null {
  const grants = grantsOf(source, formats);
  if (baseline.grants.some((each) => !grants.has(each))) return "revocation";
  const isSameList =
    servers.map(formatEntry).toSorted(byCodeUnit).join() === baseline.servers.toSorted(byCodeUnit).join();
  return isSameList && contentOf(source) === baseline.content ? null : "edit";
}
