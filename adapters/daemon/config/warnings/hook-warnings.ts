/**
 * Warns about hook commands in `server.yaml` that cannot be executed now. The server starts anyway, because they may be
 * installed later.
 */
import { isAbsolute, join } from "node:path";
import { type Hook, settingsOf, VERSION_DIRECTORY } from "../../../../kernel/boundary/config.ts";
import { HOOK_EVENTS, type HookEvent } from "../../../../kernel/core/model/hook-events.ts";
import { checkWorkingDirectory, checkExecutable } from "../../../process/spawn-errors.ts";
import { type LoadedConfig, locateOption } from "../load-config.ts";
import {
  NOT_EXPANDED_MESSAGE,
  type ConfigProblem,
  quoteForMessage,
  SHELL_EXPANSION,
} from "../../../config/config-problem.ts";

/** Returns a warning for each hook that cannot be started. `path` is the configuration directory. */
export function hookWarnings(
  path: string,
  { settings, locators }: Pick<LoadedConfig, "settings" | "locators">,
): readonly ConfigProblem[] {
  const file = join(path, "server.yaml");
  const warnings = new Map<string, ConfigProblem>(); // Deduplicates: directories may inherit the same setting.
  /** Checks one hook. `key` names its base directory, or is null for a hook that applies to all directories. */
  const checkHook = (key: string | null, event: HookEvent, hook: Hook | null): void => {
    if (hook === null) return;
    const warn = (what: string, remedy: string, at: string = event): void => {
      const position =
        key === null
          ? locateOption(locators, file, [at])
          : locateOption(locators, file, ["directories", key, at], [at]);
      warnings.set(`${position.line}:${what}`, { ...position, what, remedy });
    };
    const { command } = hook;
    const directory = hook.directory === VERSION_DIRECTORY ? null : (hook.directory ?? null);
    const unitError = checkSystemctl(hook);
    if (unitError !== null)
      warn(unitError, "without systemd, use an after hook instead", hook.units?.[0]?.verb);
    if (command.length === 0) return;
    const directoryError = directory === null ? null : checkWorkingDirectory(directory);
    if (directoryError !== null) {
      const what = `hook-directory ${quoteForMessage(directory ?? "")}: ${directoryError}`;
      return warn(what, "create it, or specify another directory", "hook-directory");
    }
    const [program = ""] = command;
    const subject = `${event} ${quoteForMessage(program)}`;
    if (SHELL_EXPANSION.test(program) && checkExecutable(program, directory ?? path) !== null)
      return warn(`${subject} cannot be started: ${NOT_EXPANDED_MESSAGE}`, "use an absolute path");
    if (isMissingInEmptyDirectory(hook))
      return warn(
        `${subject} ${RELATIVE_PROGRAM}`,
        "use an absolute path, or start it with {}/ to run a deployed program",
      );
    if (
      directory === null &&
      program.includes("/") &&
      !isAbsolute(program) &&
      checkExecutable(program, path) === null
    ) {
      const what = `${subject} is a relative path, so it runs from the deployed files, not from the configuration directory`;
      return warn(what, "use an absolute path");
    }
    // `{}` stands for the image's directory, so a program path that contains it cannot be checked before an upload.
    const spawnError = program.includes("{}") ? null : checkExecutable(program, directory);
    if (spawnError !== null)
      warn(`${subject} cannot be started: ${spawnError}`, "install it, or specify another program");
  };
  for (const [key, hooks] of [[null, settings.everywhere] as const, ...settings.directories])
    for (const event of HOOK_EVENTS) checkHook(key, event, hooks[event]);
  return [...warnings.values()];
}

const RELATIVE_PROGRAM = "cannot be started: it is a relative path, and hooks run in an empty directory";

function isMissingInEmptyDirectory({ command: [program = ""], directory }: Hook): boolean {
  return (
    directory === undefined &&
    program.includes("/") &&
    !isAbsolute(program) &&
    !program.includes(VERSION_DIRECTORY)
  );
}

function checkSystemctl({ units: [first] = [] }: Hook): string | null {
  if (first === undefined) return null;
  const error = checkExecutable("systemctl", "/");
  return error === null ? null : `${first.verb} needs systemctl, which cannot be started: ${error}`;
}

/** `option` names the faulty option in `server.yaml`. */
export type HookError = { readonly option: HookEvent | "hook-directory"; readonly what: string };

/**
 * Returns the reasons why the hooks of one base directory cannot be started now. Programs and working directories among
 * the deployed files are not checked, because the next version may supply them.
 */
export function findHookErrors(
  { settings, directories }: Pick<LoadedConfig, "settings" | "directories">,
  key: string,
): readonly HookError[] {
  const isDeployed = (file: string): boolean =>
    file.includes("{}") || directories.some(({ root }) => file.startsWith(`${root}/`));
  return HOOK_EVENTS.flatMap((event): readonly HookError[] => {
    const hook = settingsOf(settings, key)[event];
    if (hook === null) return [];
    const unitError = checkSystemctl(hook);
    if (unitError !== null) return [{ option: event, what: unitError }];
    const [program] = hook.command;
    if (program === undefined) return [];
    const directory = isDeployed(hook.directory ?? "") ? null : (hook.directory ?? null);
    const directoryError = directory === null ? null : checkWorkingDirectory(directory);
    if (directoryError !== null)
      return [
        {
          option: "hook-directory",
          what: `hook-directory ${quoteForMessage(directory ?? "")} cannot be used: ${directoryError}`,
        },
      ];
    if (isMissingInEmptyDirectory(hook))
      return [{ option: event, what: `the ${event} hook ${quoteForMessage(program)} ${RELATIVE_PROGRAM}` }];
    const error = isDeployed(program) ? null : checkExecutable(program, directory);
    return error === null
      ? []
      : [
          {
            option: event,
            what: `the ${event} hook ${quoteForMessage(program)} cannot be started: ${error}`,
          },
        ];
  });
}
