/** Gives the planner the parsers that the server itself uses. */
import { relative, sep } from "node:path";
import type { Formats } from "../../../kernel/client/setup/files/formats.ts";
import { PEERS_NAME } from "../../../kernel/client/setup/files/grants.ts";
import type { Files } from "../../../kernel/client/setup/files/managed-files.ts";
import { dropOldest } from "../../../kernel/core/base/bounded-map.ts";
import { formatConfigProblem, type ConfigProblem } from "../../config/config-problem.ts";
import { parsePublicKeys, printFingerprint } from "../../crypto/ssh-keys/public-keys.ts";
import { isPackagedFile } from "../../daemon/commands/init/default-files.ts";
import { PAGE_TOKENS_FILE, parseTokens } from "../../daemon/config/credentials/tokens-file.ts";
import { formatSettings, mergeSettings, parseSettings } from "./directory/settings-file.ts";
import { findSourceProblems } from "./directory/validate-source.ts";
import { peersIn } from "./host-state.ts";
import { layoutOf } from "./server-layout.ts";

const RESULTS_MAX = 4_096;

/** Each plan parses the files of every server again, and most servers have the same ones. */
function memoise<Args extends readonly unknown[], Value>(
  keyOf: (...args: Args) => string,
  compute: (...args: Args) => Value,
): (...args: Args) => Value {
  const results = new Map<string, Value>();
  return (...args) => {
    const key = keyOf(...args);
    const value = results.has(key) ? (results.get(key) as Value) : compute(...args);
    dropOldest(results.set(key, value), RESULTS_MAX);
    return value;
  };
}

function parseGrant(name: string, line: string): ReturnType<Formats["parseGrant"]> {
  const bytes = Buffer.from(line);
  if (name === PEERS_NAME) return peersIn(line).map((id) => ({ id, label: `the server ${id}` }))[0] ?? null;
  if (name === PAGE_TOKENS_FILE)
    return (
      parseTokens(name, bytes).tokens.map((each) => ({
        id: each.digest,
        label: `the token ${each.name}`,
      }))[0] ?? null
    );
  const { keys, ending, comments } = parsePublicKeys(name, bytes);
  const key = keys[0] ?? ending[0]?.key;
  if (key === undefined) return null;
  const id = printFingerprint(key);
  return { id, label: `the key ${id}${comments.has(key) ? ` (${comments.get(key)})` : ""} in ${name}` };
}

const joinTexts = (...texts: readonly string[]): string => JSON.stringify(texts);
const keyOfLayout = (files: Files): string =>
  JSON.stringify([...files].filter(([name]) => name.endsWith(".yaml")));

/** @param unreadable the files of the cluster directory that could not be read */
export function createFormats(unreadable: readonly ConfigProblem[] = []): Formats {
  return {
    parseGrant: memoise(joinTexts, parseGrant),
    parseSettings,
    formatSettings,
    mergeSettings: memoise(joinTexts, mergeSettings),
    layoutOf: memoise(keyOfLayout, layoutOf),
    findProblems: (directory) =>
      [...unreadable, ...findSourceProblems(directory)].map((each) => ({
        name: relative(directory.path, each.file).replaceAll(sep, "/"),
        message: formatConfigProblem(each),
      })),
    isPackagedFile: (name, text) => isPackagedFile(name, Buffer.from(text)),
  };
}
