/**
 * Warns about hook commands in `server.yaml` that cannot be executed now. The server starts anyway, because they may be
 * installed later.
 */
import { isAbsolute, join } from "node:path";
import type { Hook } from "../../kernel/config.ts";
import { HOOK_EVENTS, type HookEvent } from "../../kernel/hook-events.ts";
import { folderTrouble, programTrouble } from "../program-trouble.ts";
import { type Folder, placeIn } from "./folder.ts";
import { NOT_EXPANDED, type Problem, shown, UNEXPANDED } from "./problem.ts";

/** Returns a warning for each hook that cannot be started. `path` is the configuration directory. */
export function hookWarnings(
  path: string,
  { settings, locators: places }: Pick<Folder, "settings" | "locators">,
): readonly Problem[] {
  const file = join(path, "server.yaml");
  const found = new Map<string, Problem>(); // Deduplicates: directories may inherit the same setting.
  /** Checks one hook. `key` names its base directory, or is null for a hook that applies to all directories. */
  const look = (key: string | null, event: HookEvent, hook: Hook | null): void => {
    if (hook === null) return;
    const warn = (what: string, mend: string, at: string = event): void => {
      const place =
        key === null ? placeIn(places, file, [at]) : placeIn(places, file, ["directories", key, at], [at]);
      found.set(`${place.line}:${what}`, { ...place, what, remedy: mend });
    };
    const { command, directory = null } = hook;
    const outside = directory === null ? null : folderTrouble(directory);
    if (outside !== null) {
      warn(
        `hook-directory ${shown(directory ?? "")}: ${outside}`,
        "create it, or specify another directory",
        "hook-directory",
      );
      return;
    }
    const [program = ""] = command;
    if (UNEXPANDED.test(program) && programTrouble(program, directory ?? path) !== null) {
      warn(`${event} ${shown(program)} cannot be started: ${NOT_EXPANDED}`, "use an absolute path");
      return;
    }
    if (
      directory === null &&
      program.includes("/") &&
      !isAbsolute(program) &&
      programTrouble(program, path) === null
    ) {
      const what = `${event} ${shown(program)} is a relative path, so it runs from the deployed files, not from the configuration directory`;
      warn(what, "use an absolute path");
      return;
    }
    // A path with `{}` is inside the image, so it cannot be checked yet.
    const trouble = program.includes("{}") ? null : programTrouble(program, directory);
    if (trouble !== null)
      warn(
        `${event} ${shown(program)} cannot be started: ${trouble}`,
        "install it, or specify another program",
      );
  };
  for (const [key, hooks] of [[null, settings.everywhere] as const, ...settings.directories])
    for (const event of HOOK_EVENTS) look(key, event, hooks[event]);
  return [...found.values()];
}
