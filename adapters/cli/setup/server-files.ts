/**
 * Reads and changes the files of a server. A change is one step, which runs to its end even if the client dies. It fails
 * without effect if one of its files has changed since the inspection, so it needs no lock to be safe.
 */
import { digestOf, type ServerRecord } from "./directory/applied-state.ts";
import {
  changedNames,
  type Files,
  hashOf,
  isHook,
  PRIVATE_ENTRY,
  withPrivateGroups,
} from "./directory/managed-files.ts";
import {
  CONFIG_DIRECTORY,
  type ConfigEntry,
  type Configuration,
  type HostState,
  parseFields,
  parseHostState,
  RECORD_FILE,
} from "./host-state.ts";
import type { Machine } from "./machine.ts";
import type { RemoteShell, Step } from "./remote-shell.ts";
import { baseDirectoriesOf } from "./server-layout.ts";

/** New entries by absolute path, in the order of writing. Null deletes a file. */
export type FileChanges = ReadonlyMap<string, ConfigEntry | null>;

/** The part of the record that the server itself reads. */
export const GENERATION_FILE = `${CONFIG_DIRECTORY}/.applied`;

export async function inspectHost(shell: RemoteShell): Promise<HostState> {
  const state = parseHostState(await shell.run("inspect the host", ["inspect"]));
  const roots = baseDirectoriesOf(state.files).map(({ name, roots: [root] }) => ({ name, root }));
  if (roots.length === 0) return state;
  const groups = parseFields(
    await shell.run("inspect the host", ["private_groups", ...roots.map(({ root }) => root)]),
  )("group");
  return {
    ...state,
    files: withPrivateGroups(
      state.files,
      roots.flatMap(({ name }, at) => (groups[at] ? [[name, groups[at]] as const] : [])),
    ),
  };
}

export function entryOf(text: string, mode = "644", owner = "root:root"): ConfigEntry {
  return { mode, owner, content: Buffer.from(text) };
}

/** An existing file keeps its mode and owner, because an operator may have restricted it. */
export function changesBetween(before: Files, after: Files, existing: Configuration): FileChanges {
  const names = changedNames(before, after).filter((name) => name !== PRIVATE_ENTRY);
  return new Map(
    names.map((name) => {
      const [path, text] = [name.startsWith("/") ? name : `${CONFIG_DIRECTORY}/${name}`, after.get(name)];
      const old = existing.get(path);
      return [
        path,
        text === undefined ? null : entryOf(text, old?.mode ?? (isHook(name) ? "755" : "644"), old?.owner),
      ];
    }),
  );
}

export function recordEntriesOf(record: ServerRecord): Configuration {
  return new Map([
    [RECORD_FILE, entryOf(JSON.stringify(record), "600")],
    [GENERATION_FILE, entryOf(`${record.generation} ${digestOf(record)}\n`)],
  ]);
}

export function stepsOf(changes: FileChanges): readonly Step[] {
  return Array.from(
    changes,
    ([path, entry]): Step =>
      entry?.content == null
        ? ["remove_file", path]
        : ["write_file", path, entry.mode, entry.owner, entry.content.toString("base64")],
  );
}

/** Joins steps into the arguments of `each_step` in `configure.sh`. */
export function joinSteps(steps: readonly Step[]): readonly string[] {
  return steps.flatMap((step) => [`${step.length}`, ...step]);
}

/** Runs the steps as one change, and updates the machine's state. */
export async function commitSteps(machine: Machine, action: string, steps: readonly Step[]): Promise<void> {
  const guards = steps.flatMap(([name, path = ""]): Step[] =>
    name === "write_file" || name === "remove_file"
      ? [["require_unchanged", path, hashOf(machine.state.configuration.get(path)?.content)]]
      : [],
  );
  await machine.shell.run(action, ["transaction", ...joinSteps([...guards, ...steps])]);
  machine.state = await inspectHost(machine.shell);
}
