/** Checks the files of a cluster directory with the server's own parsers, so that an error names a local file and line. */
import { basename, join } from "node:path";
import { CLUSTER_FILE, type ClusterDirectory } from "../../../../kernel/client/setup/files/applied-state.ts";
import {
  type Files,
  hashOf,
  isCredentialFile,
  parseOverrideName,
  privateGroupsOf,
  SERVER_FILE,
} from "../../../../kernel/client/setup/files/managed-files.ts";
import { type ConfigProblem, fileProblem } from "../../../config/config-problem.ts";
import { MISSING_NEWLINE_WARNING, parsePublicKeys } from "../../../crypto/ssh-keys/public-keys.ts";
import { PAGE_TOKENS_FILE, parseTokens } from "../../../daemon/config/credentials/tokens-file.ts";
import { parseDirectoryFile } from "../../../daemon/config/directory-file.ts";
import { parseServerFile } from "../../../daemon/config/server-file.ts";
import { mergeSettings, parseSettings } from "./settings-file.ts";

export function findSourceProblems({
  path,
  source,
  servers,
  baseline,
}: ClusterDirectory): readonly ConfigProblem[] {
  const names = [...source.keys()].map((name) => parseOverrideName(name)?.name ?? name);
  const isUnknown = (name: string): boolean => !names.includes(`configs/${name}.yaml`);
  return [
    ...[...source].flatMap(([name, text]) => findFileProblems(join(path, name), name, text, source)),
    // The overrides of a removed server may stay.
    ...[...source].flatMap(([name, text]) => {
      const address = parseOverrideName(name)?.address;
      const isKnown =
        address === undefined ||
        servers.some((each) => each.address === address) ||
        baseline.hashes[name] === hashOf(text);
      return isKnown
        ? []
        : fileProblem(
            join(path, name),
            `${address} is not a server of ${CLUSTER_FILE}`,
            "name the directory after a key of `servers`",
          );
    }),
    // The settings of a removed base directory may stay until their file is next edited.
    ...[...source].flatMap(([name, text]) =>
      (parseOverrideName(name)?.name ?? name) === SERVER_FILE && baseline.hashes[name] !== hashOf(text)
        ? directoriesIn(text)
            .filter(isUnknown)
            .map((each) => unknownDirectoryProblem(join(path, name), "directories", each))
        : [],
    ),
    ...[...privateGroupsOf(source).keys()]
      .filter(isUnknown)
      .map((name) => unknownDirectoryProblem(join(path, CLUSTER_FILE), "private", name)),
  ];
}

/** Returns the base directories that have settings of their own in a `server.yaml`. */
function directoriesIn(text: string): readonly string[] {
  return [
    ...new Set([...(parseSettings(text)?.keys() ?? [])].flatMap((key) => /^(.*)\//.exec(key)?.[1] ?? [])),
  ];
}

function unknownDirectoryProblem(file: string, option: string, name: string): ConfigProblem {
  return fileProblem(
    file,
    `${option} names ${name}, which is no base directory`,
    `add configs/${name}.yaml, or correct the name`,
  );
}

function findFileProblems(file: string, path: string, text: string, source: Files): readonly ConfigProblem[] {
  const name = parseOverrideName(path)?.name ?? path;
  const bytes = Buffer.from(text);
  if (name === PAGE_TOKENS_FILE) return parseTokens(file, bytes).problems;
  if (isCredentialFile(name)) {
    const { problems, warnings } = parsePublicKeys(file, bytes);
    return [...problems, ...warnings.filter(({ what }) => what === MISSING_NEWLINE_WARNING)];
  }
  if (name === SERVER_FILE)
    return path === name
      ? findSettingProblems(file, text)
      : findOverrideProblems(file, source.get(SERVER_FILE) ?? "", text);
  const parsed = name.startsWith("configs/")
    ? parseDirectoryFile(file, basename(name, ".yaml"), bytes)
    : null;
  if (parsed?.ok !== true) return parsed?.problems ?? [];
  return parsed.directory.uploadKeys
    .filter((each) => !source.has(`keys/${each}.key`) && !source.has(`retired-keys/${each}.key`))
    .map((each) =>
      fileProblem(
        file,
        `upload-keys names ${each}, but keys/${each}.key is missing`,
        "add that file, or correct the list",
      ),
    );
}

function findSettingProblems(file: string, text: string): readonly ConfigProblem[] {
  const parsed = parseServerFile(file, Buffer.from(text));
  return parsed.ok ? [] : parsed.problems;
}

/**
 * An override need not be valid alone, but the merged file must be. It is not enough that a newer server accepts it,
 * because setup derives the polkit rule and the writable paths from it.
 */
function findOverrideProblems(file: string, shared: string, text: string): readonly ConfigProblem[] {
  const own = findSettingProblems(file, text);
  if (parseSettings(text) === null) return own;
  const merged = mergeSettings(shared, text);
  // The errors of the shared file are reported for that file.
  if (merged === null || findSettingProblems(file, shared).length > 0) return [];
  return findSettingProblems(file, merged).map(
    ({ what, remedy }) => own.find((each) => each.what === what) ?? fileProblem(file, what, remedy),
  );
}
