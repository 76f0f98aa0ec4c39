/**
 * Chooses the target of the project file that completes a command line. A command line that names a host never reads the project file, so
 * the file cannot change the meaning of an existing script.
 */
import { type Result, errorResult, okResult } from "../../../kernel/core/base/result.ts";
import { quoted } from "../../client/report/text-formatting.ts";
import { PROJECT_FILE_NAME, type SelectedTarget } from "../../client/project/target.ts";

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
  /** The target that one of the command's own options names. */
  readonly target?: string;
  /** True if the command uses the project file only with `--target`, even though it has no hosts. */
  readonly needsTargetOption?: boolean;
};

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
