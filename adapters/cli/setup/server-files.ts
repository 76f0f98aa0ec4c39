/**
 * Reads and changes the files of a server. A change is one step, which runs to its end even if the client dies. It fails
 * without effect if one of its files has changed since the inspection, so it needs no lock to be safe.
 */
import { createHash } from "node:crypto";
import { withPrivateGroups } from "../../../kernel/client/setup/files/managed-files.ts";
import type { FileChanges } from "../../../kernel/client/setup/hosts/file-changes.ts";
import type { ConfigEntry, HostState } from "../../../kernel/client/setup/hosts/host.ts";
import { parseFields, parseHostState } from "./host-state.ts";
import type { Machine } from "./machine.ts";
import { RemoteShell, type ShellStep } from "./remote-shell.ts";
import { baseDirectoriesOf } from "./server-layout.ts";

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

const bytesOf = ({ text, base64 }: ConfigEntry): Buffer =>
  base64 === undefined ? Buffer.from(text ?? "") : Buffer.from(base64, "base64");

export const hashOfBytes = (bytes: Buffer): string => createHash("sha256").update(bytes).digest("hex");
const hashOfEntry = (entry: ConfigEntry | undefined): string =>
  entry?.text == null ? "" : hashOfBytes(bytesOf(entry));

export function stepsOf(changes: FileChanges): readonly ShellStep[] {
  return Array.from(
    changes,
    ([path, entry]): ShellStep =>
      entry === null
        ? ["remove_file", path]
        : entry.text === null
          ? ["make_directory", path, entry.mode, entry.owner]
          : ["write_file", path, entry.mode, entry.owner, bytesOf(entry).toString("base64")],
  );
}

/** Joins steps into the arguments of `each_step` in `configure.sh`. */
export function joinSteps(steps: readonly ShellStep[]): readonly string[] {
  return steps.flatMap((step) => [`${step.length}`, ...step]);
}

/** Runs the steps as one change, and updates the machine's state. */
export async function commitSteps(
  machine: Machine,
  action: string,
  steps: readonly ShellStep[],
): Promise<void> {
  const guards = steps.flatMap(([name, path = ""]): ShellStep[] =>
    name === "write_file" || name === "remove_file"
      ? [["require_unchanged", path, hashOfEntry(machine.state.configuration.get(path))]]
      : [],
  );
  await machine.shell.run(action, ["transaction", ...joinSteps([...guards, ...steps])]);
  machine.state = await inspectHost(machine.shell);
}
