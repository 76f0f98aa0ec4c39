/**
 * Plans the steps that write an edit to the servers.
 *
 *   revoke on every reachable server -> validate everywhere -> record the revision locally -> write and reload
 *
 * The local record comes first, so that a checkout descends from every server that an interrupted setup has reached. A
 * server's record comes last, so that the next setup repeats a reload that has failed.
 */
import type { Edit } from "../edit/edit.ts";
import { unknownEditsOf } from "../edit/obstacles.ts";
import { findUnfinishedRemovals, selectOwnRemovals } from "../edit/server-list.ts";
import { parseEntry, type ServerRecord } from "../files/applied-state.ts";
import { type Formats, renderFiles, withGeneratedFiles } from "../files/formats.ts";
import { fileOf, grantsOf, idOf, PEERS_NAME, withoutGrants } from "../files/grants.ts";
import { byCodeUnit, changedNames, hashesOf, hashOf, isHook } from "../files/managed-files.ts";
import { shortIdOf } from "../git-history.ts";
import { withChanges } from "../hosts/file-changes.ts";
import {
  CONFIG_DIRECTORY,
  DROP_IN_FILE,
  filesWithPeersOf,
  GENERATED_FILES,
  RECORD_FILE,
  type Server,
} from "../hosts/host.ts";
import { changesFiles, createWrite, findSteps, serversOf, type ServerUpdate } from "../steps.ts";
import { addStep, type Draft, scheduled, unscheduled } from "./draft.ts";
import { withDelisted } from "./plan-removal.ts";

const COMMIT_DIGITS_SHOWN = 8;

export function planRevocations(draft: Draft, { revocations, directory }: Edit): void {
  const writes = revocations.map(({ server, grants }) => {
    const { record } = server.state;
    const before = filesWithPeersOf(server.state);
    const after = withoutGrants(before, [...grants.keys()], draft.formats);
    const edited = [PEERS_NAME, ...unknownEditsOf(server, directory, draft.formats)];
    const hashes = changedNames(before, after)
      .filter((name) => !edited.includes(name))
      .map((name) => [name, hashOf(after.get(name))] as const);
    const write = createWrite(server, before, after, {
      ...withDelisted(
        record,
        [...grants.keys()].filter((each) => fileOf(each) === PEERS_NAME).map(idOf),
        draft,
      ),
      generation: record.generation + grants.size,
      hashes: { ...record.hashes, ...Object.fromEntries(hashes) },
      revokedSince: [...record.revokedSince, ...grants.keys()],
    });
    return { ...write, grants };
  });
  addStep(draft, { kind: "revoke", servers: serversOf(writes), writes });
}

/** Returns null if the server already has the files and the record of the edit. */
export function updateOf(
  server: Server,
  { directory: { source, baseline, history }, revision, generation, commits }: Edit,
  formats: Formats,
  origin = "",
): ServerUpdate | null {
  const { files, configuration, hasFailed, isRunning, record } = server.state;
  const wanted = renderFiles(source, server.address, formats);
  const generated = GENERATED_FILES.flatMap((path) => {
    const text = configuration.get(path)?.text;
    return text == null ? [] : [[path, text] as const];
  });
  const [before, after] = [new Map([...files, ...generated]), withGeneratedFiles(wanted, formats)];
  const changed = changedNames(before, after);
  const unexecutable = [...after.keys()].filter(
    (name) => isHook(name) && !/[1357]/.test(configuration.get(`${CONFIG_DIRECTORY}/${name}`)?.mode ?? "755"),
  );
  const hashes = hashesOf(wanted);
  const isDirty = history !== null && changedNames(history.commits[0].source, source).length > 0;
  const isCommitted = history !== null && !isDirty && commits[0] === shortIdOf(history.commits[0]);
  const isRecorded =
    (record.isCommitted || !isCommitted) &&
    record.generation === generation &&
    JSON.stringify([record.hashes, record.commits]) === JSON.stringify([hashes, commits]) &&
    baseline.removals.every((each) => record.removals.includes(each));
  if (changed.length + unexecutable.length === 0 && isRecorded) return null;
  const served = formats.layoutOf(files).baseDirectories;
  const movesTrees = formats
    .layoutOf(wanted)
    .baseDirectories.some(({ name, roots }) =>
      served.some((each) => each.name === name && each.roots.join() !== roots.join()),
    );
  // An operator may have stopped a server on purpose, but one that has failed may only need the new files.
  const restarts = hasFailed
    ? changed.length > 0
    : isRunning && (movesTrees || changed.includes(DROP_IN_FILE));
  const commit =
    history === null
      ? ""
      : `, from ${isDirty ? "uncommitted edits of " : ""}commit ${history.head.slice(0, COMMIT_DIGITS_SHOWN)}`;
  const next = {
    ...revision,
    generation,
    source: Object.fromEntries(source),
    hashes,
    revokedSince: [],
    commits,
    isCommitted,
    origin: origin + commit,
    removals: baseline.removals,
    leaving: record.leaving,
  };
  return { ...createWrite(server, before, after, next), restarts, unexecutable };
}

function updatesOf(draft: Draft, edit: Edit): readonly ServerUpdate[] {
  return draft.roster.members.flatMap((server) =>
    server.isLocked ? (updateOf(server, edit, draft.formats, draft.request.origin) ?? []) : [],
  );
}

export function planValidation(draft: Draft, edit: Edit): void {
  const updates = updatesOf(draft, edit).filter(changesFiles);
  const servers = unscheduled(draft, "validate", serversOf(updates));
  addStep(draft, {
    kind: "validate",
    servers,
    updates: updates.filter(({ server }) => servers.includes(server)),
  });
}

export function planConfiguration(draft: Draft, edit: Edit): void {
  const { roster, formats, steps } = draft;
  const { directory, revision } = edit;
  const servers = roster.members.filter(({ isLocked }) => isLocked);
  const updates = updatesOf(draft, edit);
  const unfinished = findUnfinishedRemovals(roster.members);
  const outdated = directory.baseline.servers
    .map((each) => parseEntry(each).address)
    .filter((address) => !roster.listed.includes(address) || unfinished.includes(address));
  const baseline = {
    ...directory.baseline,
    ...revision,
    removals: selectOwnRemovals(directory, draft.directory?.baseline ?? directory.baseline, [], outdated),
    hashes: hashesOf(directory.source),
    grants: [...grantsOf(directory.source, formats).keys()].toSorted(byCodeUnit),
  };
  if (scheduled(draft, "save_revision").length === 0)
    steps.push({ kind: "save_revision", servers: [], baseline });
  addStep(draft, { kind: "configure", servers: serversOf(updates), updates });
  const marked = servers.filter(
    (server) =>
      server.state.pending === "upgrade" ||
      updates.some((each) => each.server === server && each.restarts && server.state.pending === null),
  );
  for (const server of marked)
    if (
      !findSteps(steps, "upgrade").some((step) => step.servers[0]?.label === server.label) ||
      server.state.pending === null
    )
      steps.push({ kind: "restart", servers: [server] });
  if (baseline.imported.length > 0 && servers.length >= roster.listed.length)
    steps.push({ kind: "save_revision", servers: [], baseline: { ...baseline, imported: [] } });
}

/** Returns a member as it will be after the planned update, from which a new server then gets its configuration. */
export function afterUpdate(server: Server, { steps }: Draft): Server {
  const update = findSteps(steps, "configure")[0]?.updates.find((each) => each.server.label === server.label);
  if (update === undefined) return server;
  const configuration = withChanges(server.state.configuration, update.changes);
  const files = new Map([...update.after].filter(([name]) => !name.startsWith("/")));
  const record = JSON.parse(configuration.get(RECORD_FILE)?.text ?? "") as ServerRecord;
  return { ...server, state: { ...server.state, configuration, files, record } };
}
