/**
 * Writes an edit to the servers.
 *
 *   revoke on every reachable server -> validate everywhere -> record the revision locally -> write and reload
 *
 * The local record comes first, so that a checkout descends from every server that an interrupted setup has reached. A
 * server's record comes last, so that the next setup repeats a reload that has failed.
 */
import { restartPending } from "../apply.ts";
import { describeGrant, fileOf, grantsOf, PEERS_NAME, withoutGrants } from "../directory/grants.ts";
import {
  changedNames,
  type Files,
  hashesOf,
  hashOf,
  isHook,
  renderFiles,
} from "../directory/managed-files.ts";
import { fail, forAll } from "../failure.ts";
import { CONFIG_DIRECTORY, editedFilesOf } from "../host-state.ts";
import type { Server } from "../network-check.ts";
import { compareReleases } from "../plan.ts";
import { reportStep } from "../progress.ts";
import { lastLinesOf, type Step } from "../remote-shell.ts";
import type { Roster } from "../roster.ts";
import {
  changesBetween,
  commitSteps,
  inspectHost,
  joinSteps,
  recordEntriesOf,
  stepsOf,
} from "../server-files.ts";
import {
  accessStepsOf,
  baseDirectoriesOf,
  checkRequirements,
  creationStepsOf,
  DROP_IN_FILE,
  GENERATED_FILES,
  generatedFilesOf,
} from "../server-layout.ts";
import { saveDirectory, type Session } from "../session.ts";
import { type Edit, filesWithPeersOf, generationOf, unknownEditsOf } from "./plan-edit.ts";

/** A server's files before and after the edit. The generated ones have absolute paths. */
export type ServerChange = {
  readonly server: Server;
  readonly before: Files;
  readonly after: Files;
  readonly restarts: boolean;
};

export function changeOf(server: Server, source: Files): ServerChange {
  const { files, configuration, hasFailed } = server.state;
  const wanted = renderFiles(source, server.address);
  const generated = GENERATED_FILES.flatMap((path) => {
    const text = configuration.get(path)?.content?.toString();
    return text === undefined ? [] : [[path, text] as const];
  });
  const [before, after] = [
    new Map([...files, ...generated]),
    new Map([...wanted, ...generatedFilesOf(wanted)]),
  ];
  const served = baseDirectoriesOf(files);
  const movesTrees = baseDirectoriesOf(wanted).some(({ name, roots }) =>
    served.some((each) => each.name === name && each.roots.join() !== roots.join()),
  );
  const changed = changedNames(before, after);
  // An operator may have stopped a server on purpose, but one that has failed may only need the new files.
  const restarts = hasFailed
    ? changed.length > 0
    : server.state.isRunning && (movesTrees || changed.includes(DROP_IN_FILE));
  return { server, before, after, restarts };
}

/** Servers reread these files by themselves. A reload could fail, or activate an unrelated edit. */
export function revokeGrants({ revocations, directory }: Edit, session: Session): Promise<void> {
  session.hasRevoked = revocations.some(({ grants }) =>
    [...grants.keys()].some((each) => fileOf(each) !== PEERS_NAME),
  );
  return forAll(revocations, async ({ server, grants }) => {
    // The user may have taken a while to confirm.
    server.state = await inspectHost(server.shell);
    const { record, configuration } = server.state;
    const before = filesWithPeersOf(server.state);
    const after = withoutGrants(before, [...grants.keys()]);
    const edited = [PEERS_NAME, ...unknownEditsOf(server, directory)];
    const hashes = changedNames(before, after)
      .filter((name) => !edited.includes(name))
      .map((name) => [name, hashOf(after.get(name))] as const);
    const entries = recordEntriesOf({
      ...record,
      generation: record.generation + grants.size,
      hashes: { ...record.hashes, ...Object.fromEntries(hashes) },
      revokedSince: [...record.revokedSince, ...grants.keys()],
    });
    session.hasChanged = true;
    await commitSteps(
      server,
      "revoke access",
      stepsOf(new Map([...changesBetween(before, after, configuration), ...entries])),
    );
    for (const [grant, line] of grants)
      reportStep(session.reporter, server.label, "revoke", `removed ${describeGrant(grant, line)}`);
  });
}

/** Applications would keep reading the old directory, which no deployment updates any more. */
async function refuseLiveMove({ shell, state, label }: Server, after: Files): Promise<void> {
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
export function validateEdit(
  { directory }: Edit,
  servers: readonly Server[],
  { version }: Session,
): Promise<void> {
  return forAll(servers, async (server) => {
    const { shell, state, label } = server;
    const { before, after } = changeOf(server, directory.source);
    if (changedNames(before, after).length === 0) return;
    await refuseLiveMove(server, after);
    await checkRequirements(shell, before, after, (path) =>
      after.has(path.replace(`${CONFIG_DIRECTORY}/`, "")),
    );
    const steps = [
      ...creationStepsOf(before, after).map((step): Step => ["for_check", ...step]),
      ...stepsOf(
        changesBetween(state.files, renderFiles(directory.source, server.address), state.configuration),
      ).map((step): Step => ["in_stage", ...step]),
    ];
    const { ok, output } = await shell.attempt(["check_staged", ...joinSteps(steps)]);
    const hint =
      compareReleases(state.version, version) < 0
        ? `; its release, ${state.version}, may be too old for a setting, so upgrade it first`
        : "";
    if (!ok)
      fail(
        "invalid_configuration",
        label,
        `the server rejects the new configuration: ${lastLinesOf(output)}${hint}`,
      );
  });
}

/** @param onRecorded called once the edit is certain to be applied, by this setup or by the next */
export async function applyEdit(
  edit: Edit,
  roster: Roster,
  session: Session,
  onRecorded: () => void,
): Promise<void> {
  const { directory, revision } = edit;
  const { source } = directory;
  const servers = roster.members.filter(({ isLocked }) => isLocked);
  await validateEdit(edit, servers, session);
  const baseline = {
    ...directory.baseline,
    ...revision,
    hashes: hashesOf(source),
    grants: [...grantsOf(source).keys()].toSorted(),
  };
  saveDirectory(session, { ...directory, baseline });
  onRecorded();
  const generation = generationOf(revision, roster.members);
  await forAll(servers, async (server) => {
    const { before, after, restarts } = changeOf(server, source);
    const { record, configuration, pending } = server.state;
    const unexecutable = [...after.keys()].filter(
      (name) =>
        isHook(name) && !/[1357]/.test(configuration.get(`${CONFIG_DIRECTORY}/${name}`)?.mode ?? "755"),
    );
    const names = [...new Set([...changedNames(before, after), ...unexecutable])];
    const hashes = hashesOf(renderFiles(source, server.address));
    if (
      names.length === 0 &&
      record.generation === generation &&
      JSON.stringify(record.hashes) === JSON.stringify(hashes)
    )
      return;
    session.hasChanged = true;
    reportStep(
      session.reporter,
      server.label,
      "configure",
      names.length === 0 ? "recording the configuration" : `updating ${names.join(", ")}`,
    );
    await commitSteps(server, "apply the configuration", [
      ...(restarts ? [["begin", pending ?? "upgrade"] as const] : []),
      ...creationStepsOf(before, after),
      ...accessStepsOf(before, after),
      ...stepsOf(changesBetween(before, after, configuration)),
      ...unexecutable.map((name): Step => ["chmod", "+x", `${CONFIG_DIRECTORY}/${name}`]),
      ...(names.includes(DROP_IN_FILE) ? [["systemctl", "daemon-reload"] as const] : []),
      ...(restarts ? [] : [["reload_service"] as const]),
      ...stepsOf(
        recordEntriesOf({
          ...revision,
          generation,
          source: Object.fromEntries(source),
          hashes,
          revokedSince: [],
        }),
      ),
    ]);
  });
  for (const server of servers.filter(({ state }) => state.pending === "upgrade"))
    await restartPending(server, session);
  if (servers.length >= roster.listed.length)
    saveDirectory(session, { ...directory, baseline: { ...baseline, imported: [] } });
}
