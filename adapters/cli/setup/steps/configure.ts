/** Performs the steps that validate and write an edit. */
import { describeGrant, fileOf, PEERS_NAME } from "../../../../kernel/client/setup/files/grants.ts";
import { changedNames, type Files } from "../../../../kernel/client/setup/files/managed-files.ts";
import {
  CONFIG_DIRECTORY,
  DROP_IN_FILE,
  editedFilesOf,
  POLKIT_RULE_FILE,
  RECORD_FILE,
} from "../../../../kernel/client/setup/hosts/host.ts";
import { compareReleases } from "../../../../kernel/client/setup/install/program-choice.ts";
import type { StepOf } from "../../../../kernel/client/setup/steps.ts";
import { writeIgnoreRules } from "../directory/cluster-directory.ts";
import { fail } from "../failure.ts";
import type { ConnectedServer } from "../machine.ts";
import { reportStep, warn } from "../progress.ts";
import { lastLinesOf, type ShellStep } from "../remote-shell.ts";
import { commitSteps, joinSteps, stepsOf } from "../server-files.ts";
import { accessStepsOf, baseDirectoriesOf, checkRequirements, creationStepsOf } from "../server-layout.ts";
import { forEachServer, saveDirectory, type Session } from "../session.ts";

const OVERLAP = /uses the same directory as|overlaps the directory of/;

/** Applications would keep reading the old directory, which no deployment updates any more. */
async function refuseLiveMove({ shell, state, label }: ConnectedServer, after: Files): Promise<void> {
  const wanted = baseDirectoriesOf(after);
  for (const {
    name,
    roots: [root],
  } of state.isRunning ? baseDirectoriesOf(state.files) : []) {
    const file = `configs/${name}.yaml`;
    const moves =
      wanted.some((each) => each.name === name && each.roots[0] !== root) &&
      !editedFilesOf(state).includes(file);
    if (moves && (await shell.attempt(["has_content", root])).ok)
      fail(
        "invalid_configuration",
        label,
        `${file} changes \`directory\`, but ${root} has deployed files, which would no longer be updated: restore the line, or see "Move a base directory" in docs/cluster.md`,
      );
  }
}

/** Lets each server's own program check its new files, which also detects a setting that is too new for it. */
export function validateUpdates({ updates }: StepOf<"validate">, session: Session): Promise<void> {
  return forEachServer(updates, session, async (server, { before, after, changes }) => {
    const { shell, state, label } = server;
    await refuseLiveMove(server, after);
    await checkRequirements(shell, before, after, (path) =>
      after.has(path.replace(`${CONFIG_DIRECTORY}/`, "")),
    );
    const steps = [
      ...creationStepsOf(before, after).map((step): ShellStep => ["for_check", ...step]),
      ...stepsOf(new Map([...changes].filter(([path]) => path.startsWith(`${CONFIG_DIRECTORY}/`)))).map(
        (step): ShellStep => ["in_stage", ...step],
      ),
    ];
    const { ok, output } = await shell.attempt(["check_staged", ...joinSteps(steps)]);
    const hint =
      compareReleases(state.version, session.version) < 0
        ? `; its release, ${state.version}, may be too old for a setting, so upgrade it first`
        : "";
    if (!ok)
      fail(
        "invalid_configuration",
        label,
        `the server rejects the new configuration: ${lastLinesOf(output)}${hint}`,
      );
    for (const message of await findNewWarnings(server, output)) {
      // Links can make two directories overlap on one host only.
      if (OVERLAP.test(message)) fail("invalid_configuration", label, message);
      if (!session.shown.has(message)) warn(session.reporter, "unsafe_configuration", `${label}: ${message}`);
      session.shown.add(message);
    }
  });
}

/** Returns the warnings in the output of `--check-config` that the server's present files do not cause. */
async function findNewWarnings({ shell }: ConnectedServer, output: string): Promise<readonly string[]> {
  const warnings = output.match(/\S.*/g) ?? [];
  if (warnings.length === 0) return [];
  const withoutPosition = (text: string): string => text.replace(/:\d+:\d+:/g, ":");
  const present = withoutPosition((await shell.attempt(["check_staged"])).output);
  return warnings.filter((each) => !present.includes(withoutPosition(each)));
}

export function revokeGrants({ writes }: StepOf<"revoke">, session: Session): Promise<void> {
  session.hasChanged = true;
  const holders = writes.filter(({ grants }) =>
    [...grants.keys()].some((each) => fileOf(each) !== PEERS_NAME),
  );
  if (holders.length > 0) session.unrevoked = new Set(holders.map(({ server }) => server.label));
  return forEachServer(writes, session, async (server, { changes, grants }) => {
    await commitSteps(server, "revoke access", stepsOf(changes));
    session.unrevoked?.delete(server.label);
    for (const [grant, line] of grants)
      reportStep(
        session.reporter,
        server.label,
        "revoke",
        `removed ${describeGrant(grant, line, session.formats)}`,
      );
  });
}

export function saveRevision({ baseline }: StepOf<"save_revision">, session: Session): undefined {
  const { directory, token } = session;
  if (directory === null) return;
  saveDirectory(session, { ...directory, source: token?.source ?? directory.source, baseline });
  writeIgnoreRules(directory.path);
  // From now on, this setup or the next is certain to apply the token.
  if (token?.source !== directory.source) token?.print();
}

export function configureServers({ updates }: StepOf<"configure">, session: Session): Promise<void> {
  session.hasChanged = true;
  return forEachServer(updates, session, (server, { before, after, changes, restarts, unexecutable }) => {
    const names = [...new Set([...changedNames(before, after), ...unexecutable])];
    const text = names.length === 0 ? "recording the configuration" : `updating ${names.join(", ")}`;
    reportStep(session.reporter, server.label, "configure", text);
    const writes = stepsOf(changes);
    const recordAt = [...changes.keys()].indexOf(RECORD_FILE);
    return commitSteps(server, "apply the configuration", [
      ...(restarts ? [["begin", server.state.pending ?? "upgrade"] as const] : []),
      ...creationStepsOf(before, after),
      ...accessStepsOf(before, after),
      ...writes.slice(0, recordAt),
      ...unexecutable.map((name): ShellStep => ["chmod", "+x", `${CONFIG_DIRECTORY}/${name}`]),
      ...(names.includes(DROP_IN_FILE) ? [["systemctl", "daemon-reload"] as const] : []),
      ...(restarts ? [] : [["reload_service"] as const]),
      ...writes.slice(recordAt),
    ]);
  });
}

export function updatePolkitRules({ writes }: StepOf<"update_polkit_rule">, session: Session): Promise<void> {
  session.hasChanged = true;
  return forEachServer(writes, session, (server, { changes }) => {
    reportStep(
      session.reporter,
      server.label,
      "configure",
      `updating ${POLKIT_RULE_FILE} for release ${session.version}`,
    );
    return commitSteps(server, "update the polkit rule", stepsOf(changes));
  });
}
