/**
 * Registry of the client's commands, in the order in which `--help` lists them. Each command's module is loaded only
 * when that command is invoked.
 */
import type { ClientCommand } from "./command.ts";

type CommandEntry = readonly [about: string, load: () => Promise<{ readonly default: unknown }>];

/** The commands under each heading of `--help`. The `hidden` ones work, but only the reference lists them. */
export const COMMAND_GROUPS: Readonly<Record<string, Readonly<Record<string, CommandEntry>>>> = {
  Deploying: {
    setup: ["Install, extend or upgrade a cluster over SSH.", () => import("./commands/setup.ts")],
    init: ["Write ciruela.yaml, so that commands need no host or path.", () => import("./commands/init.ts")],
    sync: ["Deploy local directories to a cluster.", () => import("./commands/sync.ts")],
    promote: ["Deploy a version of one path or cluster to another.", () => import("./commands/promote.ts")],
    approve: ["Approve a version as a second key holder.", () => import("./commands/approve.ts")],
    rollback: ["Roll a path back to an earlier version.", () => import("./commands/rollback.ts")],
    release: ["Cancel a rollout, or retry a failed one.", () => import("./commands/release.ts")],
    delete: ["Delete a path from every server.", () => import("./commands/delete.ts")],
  },
  Inspecting: {
    status: ["Show which version each server has.", () => import("./commands/status.ts")],
    doctor: ["Check a cluster, and explain how to fix each fault.", () => import("./commands/doctor.ts")],
    history: ["List the current and earlier versions of a path.", () => import("./commands/history.ts")],
    diff: ["Show the differences between two versions.", () => import("./commands/diff.ts")],
    ls: ["List the files deployed at a path.", () => import("./commands/ls.ts")],
    cat: ["Print a deployed file.", () => import("./commands/cat.ts")],
    get: ["Download the current version of a path.", () => import("./commands/get.ts")],
    audit: ["Check that every server has the expected version.", () => import("./commands/audit.ts")],
    watch: ["Run a command whenever a new version is deployed.", () => import("./commands/watch.ts")],
  },
  Editing: {
    patch: ["Change several deployed files atomically.", () => import("./commands/patch.ts")],
    "put-file": [
      "Add or replace one deployed file; a short form of `patch`.",
      () => import("./commands/put-file.ts"),
    ],
    edit: ["Edit one deployed file in your editor.", () => import("./commands/edit.ts")],
    mount: ["Mount a path and download its files on demand.", () => import("./commands/mount.ts")],
  },
  "Other commands": {
    voters: ["Show or change the voters of a base directory.", () => import("./commands/voters.ts")],
    "safe-to-remove": [
      "Wait until old servers can be switched off.",
      () => import("./commands/safe-to-remove.ts"),
    ],
    completion: ["Print a shell completion script.", () => import("./commands/completion.ts")],
  },
  hidden: {
    upload: ["Deploy one directory (deprecated: use `sync`).", () => import("./commands/upload.ts")],
  },
};

export const COMMANDS: Readonly<Record<string, CommandEntry>> = Object.fromEntries(
  Object.values(COMMAND_GROUPS).flatMap((group) => Object.entries(group)),
);

/** Returns the first argument that is a command name. This works even if the command line cannot be parsed. */
export function findCommandName(args: readonly string[]): string | undefined {
  return args.find((arg) => Object.hasOwn(COMMANDS, arg));
}

export async function loadCommand(name: string): Promise<ClientCommand> {
  return (await COMMANDS[name]?.[1]())?.default as ClientCommand;
}
