/** Carries out the plans of `cluster-keys.ts`. */
import { setTimeout } from "node:timers/promises";
import { jsonObject } from "../../client/report/json-schema.ts";
import { type KeyRound, planDrop, planRotation } from "./cluster-keys.ts";
import { createChange } from "./edit/describe-edit.ts";
import { findMissingMajority } from "./edit/plan-edit.ts";
import { failIfAny, type Fault, forAll } from "./failure.ts";
import { KEY_FILE } from "./host-state.ts";
import { reportStep } from "./progress.ts";
import { pinClusterKeys } from "./project-files.ts";
import type { Roster } from "./roster.ts";
import { commitSteps, entryOf, stepsOf } from "./server-files.ts";
import type { Session } from "./session.ts";

/** Servers reread `cluster.key` within five seconds. */
const KEY_LOAD_MS = 6_000;

export async function writeKeys(round: KeyRound, session: Session): Promise<void> {
  if (round.length === 0) return;
  session.hasChanged = true;
  await forAll(round, async ({ server, keys }) => {
    const { mode = "600", owner } = server.state.configuration.get(KEY_FILE) ?? {};
    const entry = entryOf(
      keys.map(({ line }) => `${line}\n`).join(""),
      mode.replace(/.$/, "0"),
      owner?.includes("ciruela") ? owner : "ciruela:ciruela",
    );
    await commitSteps(server, "write the cluster key", stepsOf(new Map([[KEY_FILE, entry]])));
    const [active, ...others] = keys.map(({ id }) => id);
    reportStep(
      session.reporter,
      server.label,
      "cluster_key",
      `uses ${active}${others.length === 0 ? "" : `, and accepts ${others.join(", ")}`}`,
    );
  });
  await setTimeout(KEY_LOAD_MS);
}

/** Implements `--rotate-key` and `--drop-old-key`. `missed` has the faults of the listed servers that are not available. */
export async function changeClusterKey(
  roster: Roster,
  missed: readonly Fault[],
  session: Session,
): Promise<void> {
  const { command, reporter } = session;
  const refusal = (reason: Fault["reason"], message: string): Fault[] => [{ reason, host: null, message }];
  const obstacles = [
    ...roster.conflicts,
    ...(command.dropsOldKey && missed.length > 0
      ? refusal(
          "member_down",
          "the old key stays while a listed server is absent: start that server, or remove it from cluster.yaml",
        )
      : findMissingMajority(roster)),
    ...(roster.leaving.length > 0
      ? refusal(
          "unconfirmed_edit",
          "cluster.yaml removes a server, which must not get the new key: apply that first, or add --yes",
        )
      : []),
  ];
  if (obstacles.length > 0) failIfAny([...obstacles, ...missed]);
  if (command.dryRun) {
    const hosts = roster.members.map(({ address }) => address);
    const change = createChange(
      "cluster_key",
      hosts,
      `${command.rotatesKey ? "Activate a new" : "Drop the old"} cluster key on ${hosts.join(", ")}.`,
    );
    return reporter.data(change.message, jsonObject("setup_change", change));
  }
  for (const round of command.rotatesKey ? planRotation(roster) : [planDrop(roster)]) {
    await writeKeys(round, session);
    await pinClusterKeys(roster, session);
  }
}
