/** Plans the steps that pin, repair and rotate the cluster key. */
import { type Fault, faultOf } from "../fault.ts";
import { currentKeysOf, type KeyRound, planDrop, planRotation } from "../hosts/cluster-keys.ts";
import type { KeyLine, Server } from "../hosts/host.ts";
import { findMissingMajority, type Roster } from "../hosts/roster.ts";
import { findSteps } from "../steps.ts";
import { addStep, type Draft, type Outcome, scheduled } from "./draft.ts";

/** Pins the keys that the cluster accepts, oldest first. SSH has authenticated the servers that reported them. */
export function planPin(draft: Draft): void {
  const keys = currentKeysOf(draft.roster)?.toSorted((a, b) => a.replaces.length - b.replaces.length);
  if (keys !== undefined && idsOf(keys) !== idsOf(scheduled(draft, "pin_keys").at(-1)?.keys ?? []))
    draft.steps.push({ kind: "pin_keys", servers: draft.roster.members, keys });
}

const idsOf = (keys: readonly KeyLine[]): string => keys.map(({ id }) => id).join();

/** Makes sure that the servers use the keys in their files, whichever run has written them. */
function planKeyWait(draft: Draft, servers: readonly Server[]): void {
  const seen = scheduled(draft, "await_keys").flatMap((step) => step.servers);
  const waiting = servers.filter(
    ({ label, state }) =>
      state.isRunning &&
      !seen.some((each) => each.label === label && idsOf(each.state.keys) === idsOf(state.keys)),
  );
  addStep(draft, { kind: "await_keys", servers: waiting });
}

export function planKeyRepair(draft: Draft, round: KeyRound): void {
  const written = findSteps(draft.done, "write_keys").flatMap(({ servers }) =>
    servers.map(({ label }) => label),
  );
  planKeyWait(
    draft,
    draft.roster.members.filter(({ label }) => written.includes(label)),
  );
  addStep(draft, { kind: "write_keys", ...round });
}

/** Implements `--rotate-key` and `--drop-old-key`. `missed` has the faults of the listed servers that are not available. */
export function planKeyChange(draft: Draft, roster: Roster, missed: readonly Fault[]): Outcome {
  const { keyChange, freshKey } = draft.request;
  if (keyChange === null) return [];
  const refusal = (reason: Fault["reason"], message: string): Outcome => [faultOf(reason, null, message)];
  const obstacles = [
    ...roster.conflicts,
    ...(keyChange === "drop" && missed.length > 0
      ? refusal(
          "member_down",
          "the old key stays while a listed server is absent: start that server, or remove it from cluster.yaml",
        )
      : findMissingMajority(roster)),
  ];
  if (obstacles.length > 0) return obstacles;
  const keys = currentKeysOf(roster);
  if (keys === null)
    return refusal(
      "no_majority",
      "the reachable servers do not agree on the current cluster key: start the others, or finish the rotation that you began by hand",
    );
  const rounds = keyChange === "rotate" ? planRotation(roster, keys, freshKey) : planDrop(roster, keys);
  if (rounds === null)
    return refusal(
      "usage",
      "the new cluster key is not active on every server: run `ciruela setup --rotate-key` again first",
    );
  planKeyWait(
    draft,
    roster.members.filter(({ isLocked }) => isLocked),
  );
  for (const round of rounds) addStep(draft, { kind: "write_keys", ...round });
  return [];
}
