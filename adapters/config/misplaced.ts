/**
 * Improves the error message when an option is in the wrong file: a server option in `configs/NAME.yaml` or the
 * reverse, or a whole `server.yaml` inside `configs/`.
 */
import { basename } from "node:path";
import { DIRECTORY_OPTIONS } from "./directory-file.ts";
import { readOptions, spellingsOf, unknownOption } from "./options-file.ts";
import { type Problem, wholeFile } from "./problem.ts";
import { SERVER_OPTIONS } from "./server-file.ts";

const ALL = spellingsOf([...DIRECTORY_OPTIONS, ...SERVER_OPTIONS]);

/**
 * Adds hints to the problems of a file in `configs/`. The name alone proves nothing: a base directory may be called
 * `server`.
 */
export function placedInConfigs(
  file: string,
  bytes: Uint8Array,
  problems: readonly Problem[],
): readonly Problem[] {
  const { values } = readOptions(file, bytes, ALL, "");
  const has = (option: (typeof DIRECTORY_OPTIONS | typeof SERVER_OPTIONS)[number]): boolean =>
    values?.has(option) === true;
  const isOfServer = SERVER_OPTIONS.some(has) || (values !== null && basename(file) === "server.yaml");
  if (!isOfServer || DIRECTORY_OPTIONS.some(has))
    return withPlace(problems, SERVER_OPTIONS, "this option belongs in server.yaml in the parent directory");
  const mend =
    "move the file to the parent directory as server.yaml; each file in configs/ describes a base directory";
  return [wholeFile(file, "server settings found in configs/", mend)];
}

/** Adds a hint to each unknown option in `server.yaml` that belongs in `configs/NAME.yaml`. */
export function placedInServerFile(problems: readonly Problem[]): readonly Problem[] {
  return withPlace(problems, DIRECTORY_OPTIONS, "this option belongs in configs/NAME.yaml");
}

function withPlace(
  problems: readonly Problem[],
  others: readonly string[],
  where: string,
): readonly Problem[] {
  const unknown = new Set(Array.from(spellingsOf(others).keys(), unknownOption));
  return problems.map((each) =>
    unknown.has(each.what) ? { ...each, remedy: `${where}: move it there` } : each,
  );
}
