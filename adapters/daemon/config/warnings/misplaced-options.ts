/**
 * Improves the error message when an option is in the wrong file: a server option in `configs/NAME.yaml` or the
 * reverse, or a whole `server.yaml` inside `configs/`.
 */
import { basename } from "node:path";
import { DIRECTORY_OPTIONS } from "../directory-file.ts";
import { readOptions, optionSpellings, unknownOptionMessage } from "../../../config/yaml-options.ts";
import { type ConfigProblem, fileProblem } from "../../../config/config-problem.ts";
import { SERVER_OPTIONS } from "../server-file.ts";

const ALL_OPTION_SPELLINGS = optionSpellings([...DIRECTORY_OPTIONS, ...SERVER_OPTIONS]);

/**
 * Adds hints to the problems of a file in `configs/`. The name alone proves nothing: a base directory may be called
 * `server`.
 */
export function hintMisplacedServerOptions(
  file: string,
  bytes: Uint8Array,
  problems: readonly ConfigProblem[],
): readonly ConfigProblem[] {
  const { values } = readOptions(file, bytes, ALL_OPTION_SPELLINGS, "");
  const has = (option: (typeof DIRECTORY_OPTIONS | typeof SERVER_OPTIONS)[number]): boolean =>
    values?.has(option) === true;
  const isServerFile = SERVER_OPTIONS.some(has) || (values !== null && basename(file) === "server.yaml");
  if (!isServerFile || DIRECTORY_OPTIONS.some(has))
    return withMoveHint(
      problems,
      SERVER_OPTIONS,
      "this option belongs in server.yaml in the parent directory",
    );
  const remedy =
    "move the file to the parent directory as server.yaml; each file in configs/ describes a base directory";
  return [fileProblem(file, "server settings found in configs/", remedy)];
}

/** Adds a hint to each unknown option in `server.yaml` that belongs in `configs/NAME.yaml`. */
export function hintMisplacedDirectoryOptions(problems: readonly ConfigProblem[]): readonly ConfigProblem[] {
  return withMoveHint(problems, DIRECTORY_OPTIONS, "this option belongs in configs/NAME.yaml");
}

function withMoveHint(
  problems: readonly ConfigProblem[],
  foreignOptions: readonly string[],
  hint: string,
): readonly ConfigProblem[] {
  const unknown = new Set(Array.from(optionSpellings(foreignOptions).keys(), unknownOptionMessage));
  return problems.map((each) =>
    unknown.has(each.what) ? { ...each, remedy: `${hint}: move it there` } : each,
  );
}
