/** Commands of `server.yaml` that cannot start now. A server starts all the same: they may be installed later. */
import { isAbsolute, join } from "node:path";
import type { Hook } from "../../kernel/config.ts";
import { folderTrouble, programTrouble } from "../program-trouble.ts";
import type { Folder } from "./folder.ts";
import { NOT_EXPANDED, type Problem, shown, UNEXPANDED, wholeFile } from "./problem.ts";

/** @param path  the configuration folder */
export function hookWarnings(path: string, { settings }: Pick<Folder, "settings">): readonly Problem[] {
  const found = new Map<string, string>(); // directories may share a command
  const look = (option: "check" | "after", hook: Hook | null): void => {
    if (hook === null) return;
    const { command, directory = null } = hook;
    const outside = directory === null ? null : folderTrouble(directory);
    if (outside !== null) {
      found.set(`hook-directory ${shown(directory ?? "")}: ${outside}`, "create it, or name another one");
      return;
    }
    const [program = ""] = command;
    if (UNEXPANDED.test(program) && programTrouble(program, directory ?? path) !== null) {
      found.set(`${option} ${shown(program)} cannot be started: ${NOT_EXPANDED}`, "write the whole path");
      return;
    }
    if (
      directory === null &&
      program.includes("/") &&
      !isAbsolute(program) &&
      programTrouble(program, path) === null
    ) {
      const what = `${option} ${shown(program)} is taken from each upload, not from the configuration folder`;
      found.set(what, "write the whole path");
      return;
    }
    const trouble = program.includes("{}") ? null : programTrouble(program, directory); // it comes with the version
    if (trouble !== null)
      found.set(
        `${option} ${shown(program)} cannot be started: ${trouble}`,
        "install it, or name another program",
      );
  };
  for (const { check, after } of [settings.everywhere, ...settings.directories.values()]) {
    look("check", check);
    look("after", after);
  }
  return Array.from(found, ([what, mend]) => wholeFile(join(path, "server.yaml"), what, mend));
}
