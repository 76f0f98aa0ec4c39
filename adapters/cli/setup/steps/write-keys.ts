/** Performs the steps that change the cluster key. */
import { keyEntryOf } from "../../../../kernel/client/setup/hosts/file-changes.ts";
import { KEY_FILE } from "../../../../kernel/client/setup/hosts/host.ts";
import type { StepOf } from "../../../../kernel/client/setup/steps.ts";
import { awaitKeys } from "../await-keys.ts";
import { reportStep } from "../progress.ts";
import { commitSteps, stepsOf } from "../server-files.ts";
import { forEachServer, type Session } from "../session.ts";

export function writeKeys({ servers, keys }: StepOf<"write_keys">, session: Session): Promise<void> {
  session.hasChanged = true;
  return forEachServer(servers, session, async (server) => {
    const entry = keyEntryOf(keys, server.state.configuration.get(KEY_FILE));
    await commitSteps(server, "write the cluster key", stepsOf(new Map([[KEY_FILE, entry]])));
    const [active, ...others] = keys.map(({ id }) => id);
    const accepted = others.length === 0 ? "" : `, and accepts ${others.join(", ")}`;
    reportStep(session.reporter, server.label, "cluster_key", `uses ${active}${accepted}`);
  });
}

export function awaitLoadedKeys({ servers }: StepOf<"await_keys">, session: Session): Promise<void> {
  return forEachServer(servers, session, (server) => awaitKeys(server, server.state.keys, session));
}
