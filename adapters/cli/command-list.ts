/** All commands of the client, in the order of `--help`. The file of a command is loaded only when the command is typed. */
import type { ClientCommand } from "./command.ts";

type Listed = readonly [about: string, load: () => Promise<{ readonly default: unknown }>, words?: string];

export const COMMANDS: Readonly<Record<string, Listed>> = {
  sync: ["Upload directories to clusters.", () => import("./commands/sync.ts")],
  edit: ["Edit one file of an uploaded directory.", () => import("./commands/edit.ts")],
  "put-file": ["Add or replace one file of an uploaded directory.", () => import("./commands/put-file.ts")],
  upload: ["Upload one directory (deprecated: use `sync`).", () => import("./commands/upload.ts")],
  ls: ["List the files of an uploaded directory.", () => import("./commands/ls.ts")],
  cat: ["Print a file of an uploaded directory.", () => import("./commands/cat.ts")],
  get: ["Download an uploaded directory.", () => import("./commands/get.ts")],
  status: ["Show which image each server has, and when it was signed.", () => import("./commands/status.ts")],
  audit: [
    "Compare the copy of a directory on every server with the expected image.",
    () => import("./commands/audit.ts"),
  ],
  watch: ["Run a command for each new version of a directory.", () => import("./commands/watch.ts")],
  patch: ["Change several files of an uploaded directory in one step.", () => import("./commands/patch.ts")],
  history: [
    "List the versions of a directory that servers have kept.",
    () => import("./commands/history.ts"),
  ],
  diff: ["Show what differs between two versions.", () => import("./commands/diff.ts")],
  rollback: ["Return to an older version of a directory.", () => import("./commands/rollback.ts")],
  release: [
    "Take back a version that not all servers show yet, or release one again.",
    () => import("./commands/release.ts"),
  ],
  mount: [
    "Use a directory of a cluster as a file system, without a copy of it.",
    () => import("./commands/mount.ts"),
  ],
  completion: [
    "Print a script that completes commands, options and files in a shell.",
    () => import("./commands/completion.ts"),
    "<shell>",
  ],
};

/** The command that words mean, also where they cannot be read: the first word that names one. */
export function commandIn(words: readonly string[]): string | undefined {
  return words.find((word) => Object.hasOwn(COMMANDS, word));
}

export async function loadCommand(name: string): Promise<ClientCommand> {
  return (await COMMANDS[name]?.[1]())?.default as ClientCommand;
}
