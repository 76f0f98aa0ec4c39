/** Performs the steps that remove servers. */
import { changesBetween } from "../../../../kernel/client/setup/hosts/file-changes.ts";
import {
  filesWithPeersOf,
  GENERATED_FILES,
  GENERATION_FILE,
  KEY_FILE,
  RECORD_FILE,
} from "../../../../kernel/client/setup/hosts/host.ts";
import type { StepOf } from "../../../../kernel/client/setup/steps.ts";
import { awaitRemoval } from "../cluster-queries.ts";
import { fail } from "../failure.ts";
import { reportStep } from "../progress.ts";
import { commitSteps, inspectHost, stepsOf } from "../server-files.ts";
import { forEachServer, type Session } from "../session.ts";

export function removePeers({ writes, peers }: StepOf<"remove_peers">, session: Session): Promise<void> {
  session.hasChanged = true;
  return forEachServer(writes, session, (server, { changes }) => {
    reportStep(session.reporter, server.label, "peers", `removing ${peers.join(", ")} from peers.txt`);
    return commitSteps(server, "edit peers.txt", stepsOf(changes));
  });
}

export async function requireSafeRemoval(
  { servers }: StepOf<"await_removal">,
  session: Session,
): Promise<void> {
  const addresses = servers.map(({ address }) => address).join(", ");
  if (!(await awaitRemoval(servers, session)))
    fail(
      "unhealthy_server",
      null,
      `${addresses} must keep running until the removal is known to be safe: fix the cause above, or allow more time with --wait`,
    );
  session.reporter.note(`For a minute, \`ciruela status\` may still report ${addresses} as unlisted.`);
}

export function uninstallServers({ servers }: StepOf<"uninstall">, session: Session): Promise<void> {
  session.hasChanged = true;
  return forEachServer(servers, session, async (server) => {
    const { shell, label, state } = server;
    const managed = changesBetween(filesWithPeersOf(state), new Map(), state.configuration).keys();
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
    server.state = await inspectHost(shell);
  });
}

export function finishRemoval({ writes }: StepOf<"finish_removal">, session: Session): Promise<void> {
  return forEachServer(writes, session, (server, { changes }) =>
    commitSteps(server, "record the removal", stepsOf(changes)),
  );
}
