/**
 * Completes a command line from a target of the project file, before the command parses it.
 *
 * An option takes precedence over its environment variable, and that over the target. A command line that names a host
 * never reads the project file, so the file cannot change the meaning of an existing script.
 */
import { existsSync } from "node:fs";
import { type Result, errorResult, okResult } from "../../../kernel/core/base/result.ts";
import { quoted } from "../report/text-formatting.ts";
import { PROJECT_FILE_NAME, type SelectedTarget } from "./target.ts";

/** The parts of the process that a command line depends on. */
export type CommandEnvironment = {
  readonly variables: Readonly<Record<string, string | undefined>>;
  /** Loads the named or default target. Resolves to null if there is no project file. */
  readonly findTarget: (name: string | null) => Promise<Result<SelectedTarget | null, "project">>;
};

/** A command's positional arguments, divided into its hosts and the arguments around them. */
export type HostArguments = {
  readonly before?: readonly string[];
  readonly hosts: readonly string[];
  readonly after?: readonly string[];
  /** True if the command uses the project file only with `--target`, even though it has no hosts. */
  readonly needsTargetOption?: boolean;
};

type Values = Readonly<Record<string, unknown>>;

/**
 * Returns the target that a command line selects, "not_found" if it needs one but there is no project file, or null if
 * it uses none.
 *
 * @param located null if this form of the command takes no hosts
 * @param option the value of `--target`
 */
export async function chooseTarget(
  located: HostArguments | null,
  option: string | null,
  { variables, findTarget }: CommandEnvironment,
): Promise<Result<SelectedTarget | "not_found" | null, "project" | "see_help">> {
  const [host] = located?.hosts ?? [];
  if (option === null && (located === null || host !== undefined || located.needsTargetOption === true))
    return okResult(null);
  if (located === null) return errorResult("see_help", "--target applies only where a host can be given");
  if (host !== undefined)
    return errorResult("see_help", `--target supplies the hosts: remove either it or ${quoted(host)}`);
  const name = option ?? (variables["CIRUELA_TARGET"] || null);
  const found = await findTarget(name);
  if (!found.ok) return found;
  if (found.value !== null || name === null) return okResult(found.value ?? "not_found");
  return errorResult(
    "project",
    `the target ${quoted(name)} needs a ${PROJECT_FILE_NAME} in this directory or above it: change to the project's directory, or create the file with \`ciruela init\``,
  );
}

/**
 * Returns the option values with the target's settings filled in, and the target without the settings that are
 * overridden. Only options that the command has are set.
 *
 * @param isGiven returns true if the option with this name is on the command line
 */
export function applyTarget(
  target: SelectedTarget,
  values: Values,
  isGiven: (name: string) => boolean,
  variables: CommandEnvironment["variables"],
): { readonly values: Values; readonly target: SelectedTarget } {
  const unless = <Value>(options: readonly string[], variable: string, value: Value): Value | null =>
    options.some(isGiven) || (variables[variable] ?? "") !== "" ? null : value;
  const cluster = unless(["cluster"], "CIRUELA_CLUSTER", target.cluster);
  const identity = unless(["identityFiles", "identityVariables"], "CIRUELA_KEY", target.identity);
  // A CI job that is denied a secret gets an empty variable. If there is no key file either, report both.
  const isKeyMissing =
    identity !== null && variables["CIRUELA_KEY"] === "" && ![identity, `${identity}.pub`].some(existsSync);
  const proxy = unless(["proxy"], "CIRUELA_PROXY", target.proxy);
  const destination = ["dir", "all"].some(isGiven) ? null : target.destination;
  // A confirmation rule disables early success, so it would silently cancel these options.
  const confirm = ["confirm", "earlyMs", "earlyShare", "earlyHosts"].some(isGiven) ? null : target.confirm;
  const settings = {
    dir: destination,
    multiple: true,
    cluster,
    identityFiles: identity === null ? null : [identity],
    identityVariables: isKeyMissing ? ["CIRUELA_KEY"] : null,
    confirm,
    // The last matching pattern wins, so the options follow the target's patterns.
    executable: [...target.executable, ...((values["executable"] ?? []) as readonly string[])],
  };
  const applied = Object.entries(settings).filter(([name, value]) => name in values && value !== null);
  return {
    values: { ...values, ...Object.fromEntries(applied), ...(proxy === null ? {} : { proxy }) },
    target: { ...target, ownDestination: target.destination, destination, cluster, identity, proxy, confirm },
  };
}

/** Returns the error for a setting that the command needs, but the target does not have. */
export function missingSettingError(
  { name, file }: SelectedTarget,
  key: "source" | "destination",
  option: string,
): Result<never, "project"> {
  return errorResult(
    "project",
    `the target ${name} has no ${key}: add one to ${quoted(file)}, or give ${option}`,
  );
}

/** Explains why a word that may have been meant as the name of a target did not select one. */
export function formatHostHint(host: string): string {
  return `${quoted(host)} was read as a host, so ${PROJECT_FILE_NAME} is not used (--target NAME selects a target)`;
}
