/** Removes servers: delists the running ones, waits until the others no longer need them, and uninstalls Ciruela. */
import { awaitRemoval } from "../cluster-queries.ts";
import { peerGrantOf, withoutGrants } from "../directory/grants.ts";
import { fail, forAll } from "../failure.ts";
import { KEY_FILE, RECORD_FILE } from "../host-state.ts";
import type { Server } from "../network-check.ts";
import { reportStep, warn } from "../progress.ts";
import type { AbsentHost } from "../roster.ts";
import { changesBetween, commitSteps, GENERATION_FILE, stepsOf } from "../server-files.ts";
import { GENERATED_FILES } from "../server-layout.ts";
import type { Session } from "../session.ts";
import { filesWithPeersOf } from "./plan-edit.ts";

/** @param members every server of the cluster, including the leaving ones */
export async function retireServers(
  leaving: readonly Server[],
  members: readonly Server[],
  session: Session,
): Promise<void> {
  if (leaving.length === 0) return;
  session.hasChanged = true;
  const addresses = leaving.map(({ address }) => address).join(", ");
  if (leaving.length < members.length) {
    await forAll(members, (server) => {
      const before = filesWithPeersOf(server.state);
      const after = withoutGrants(
        before,
        leaving.flatMap(({ names }) => names.map(peerGrantOf)),
      );
      reportStep(session.reporter, server.label, "peers", `removing ${addresses} from peers.txt`);
      return commitSteps(
        server,
        "edit peers.txt",
        stepsOf(changesBetween(before, after, server.state.configuration)),
      );
    });
    if (!(await awaitRemoval(leaving, session)))
      fail(
        "unhealthy_server",
        null,
        `${addresses} must keep running until the removal is known to be safe: fix the cause above, or allow more time with --wait`,
      );
  }
  await forAll(leaving, (server) => uninstall(server, session));
  if (leaving.length < members.length)
    session.reporter.note(`For a minute, the other servers may still report ${addresses} as unlisted.`);
}

/** The revocations have already delisted these servers. */
export function discardServers(dead: readonly AbsentHost[], session: Session): Promise<void> {
  return forAll(dead, async ({ address, server, faults }) => {
    if (server !== null) await uninstall(server, session);
    else if (faults.length > 0)
      warn(
        session.reporter,
        "key_left_behind",
        `${address} was removed without its help, and may still have the cluster key: if it could return or was stolen, run \`ciruela setup --rotate-key\``,
      );
  });
}

async function uninstall({ shell, label, state }: Server, session: Session): Promise<void> {
  const managed = changesBetween(filesWithPeersOf(state), new Map(), state.configuration).keys();
  session.hasChanged = true;
  await shell.run("uninstall the server", [
    "uninstall",
    ...managed,
    ...GENERATED_FILES,
    RECORD_FILE,
    GENERATION_FILE,
    KEY_FILE,
  ]);
  reportStep(
    session.reporter,
    label,
    "remove",
    "uninstalled; its served files remain, and are no longer updated",
  );
}
