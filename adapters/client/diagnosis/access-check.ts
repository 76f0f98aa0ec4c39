/** The check of `ciruela doctor` that the destination exists, and that one of the user's keys may deploy to it. */
import { keyOf, levelOf, type VPath } from "../../../kernel/core/model/ids.ts";
import type { SigningKey } from "../../crypto/ssh-keys/private-keys.ts";
import { printFingerprint } from "../../crypto/ssh-keys/public-keys.ts";
import { printable } from "../report/text-formatting.ts";
import { type ClusterFacts, type ExaminedServer, directoriesOf } from "./cluster-facts.ts";
import {
  type CheckResult,
  failure,
  type Finding,
  groupsOf,
  listOf,
  namesOf,
  skipped,
  subjectOf,
  warning,
} from "./findings.ts";

export type UserKey = Pick<SigningKey, "publicKey" | "comment">;

const ADD_KEY = "append your public key to master.key there, or select another key with -i";

export function checkAccess(
  { path, servers, up }: ClusterFacts,
  keys: readonly UserKey[] | null,
): CheckResult {
  const all = [...new Set(up.flatMap(({ settings }) => [...settings.keys()]))].toSorted();
  const misplaced = up.length === 0 ? null : checkDestination(up, path, all);
  if (keys === null) return { findings: misplaced === null ? [] : [misplaced], summary: "" };
  if (keys.length === 0) {
    const remedy =
      "select one with -i, or create one with `ssh-keygen -t ed25519 -f ~/.ssh/id_ciruela` and add it to master.key on the servers";
    return { findings: [failure([], "no private key was found on this machine", remedy)], summary: "" };
  }
  const rejecting = servers.filter(({ isUp, survey }) => !isUp && survey.denial === "key_not_allowed");
  const findings: Finding[] = [];
  if (rejecting.length > 0)
    findings.push(
      failure(rejecting, `${subjectOf(rejecting, "does", "do")} not accept ${describeKeys(keys)}`, ADD_KEY),
    );
  if (up.length === 0)
    return findings.length > 0 ? { findings, summary: "" } : skipped("no server responded");
  const mayDeploy = (server: ExaminedServer, directory: string): readonly UserKey[] =>
    keys.filter(({ publicKey }) => deployKeysOf(server, directory)?.includes(publicKey));
  const usable = all.filter((directory) => up.some((server) => mayDeploy(server, directory).length > 0));
  const directories = path !== null ? [keyOf(path)] : usable.length > 0 ? usable : all;
  if (misplaced !== null) return { findings: [...findings, misplaced], summary: "" };
  for (const directory of directories) {
    const denying = up.filter(
      (server) => deployKeysOf(server, directory) !== null && mayDeploy(server, directory).length === 0,
    );
    const message = `${describeKeys(keys)} may not deploy to /${printable(directory)} on ${namesOf(denying)}`;
    if (denying.length > 0) findings.push(failure(denying, message, ADD_KEY, "signature_mismatch"));
  }
  const accepted = keys.filter((key) =>
    up.some((server) => directories.some((directory) => mayDeploy(server, directory).includes(key))),
  );
  if (findings.length === 0 && accepted.length === 0)
    return skipped("this release of the servers does not report its deploy keys");
  const unknown = up.filter(({ diagnostics }) => diagnostics === null);
  const caveat = unknown.length === 0 ? "" : ` (${subjectOf(unknown, "is", "are")} too old to check)`;
  const where = listOf(path === null ? directories.map((directory) => `/${directory}`) : [path]);
  return { findings, summary: `${describeKeys(accepted)} may deploy to ${where}${caveat}` };
}

/**
 * Warns if one person can probably meet `required-signatures` alone, because servers count keys and not people.
 *
 * @param defaultKeys the keys that the client has loaded without the user selecting any
 */
export function findSelfApprovals(
  { path, up }: ClusterFacts,
  defaultKeys: readonly UserKey[],
): readonly Finding[] {
  const faultsOf = (server: ExaminedServer): readonly string[] =>
    directoriesOf(server, path).flatMap(({ key, ...directory }) => {
      const required = Number(directory.settings["required-signatures"] ?? 1);
      if (required <= 1) return [];
      const own = new Set(
        defaultKeys.map(({ publicKey }) => publicKey).filter((each) => directory.deploy_keys.includes(each)),
      );
      const holders = [
        ...(own.size >= required ? ["the keys that your client loads by default"] : []),
        ...(directory.self_approving_names ?? []).map((name) => `the keys named ${printable(name)}`),
      ];
      return holders.map(
        (holder) => `${holder} meet required-signatures: ${required} for /${printable(key)}`,
      );
    });
  return groupsOf(up, faultsOf).map(([fault, servers]) =>
    warning(
      servers,
      `${fault} on ${namesOf(servers)}, so one person can deploy without an approval`,
      "give each person one deploy key with a name of its own, and move a replaced key to retired-keys/",
    ),
  );
}

/** Returns the keys that may deploy to a base directory, or null if the server does not have it or does not report them. */
function deployKeysOf(
  { diagnostics, survey }: Pick<ExaminedServer, "diagnostics" | "survey">,
  directory: string,
): readonly string[] | null {
  if (diagnostics === null) return null;
  if (Object.hasOwn(diagnostics.directories, directory))
    return diagnostics.directories[directory]?.deploy_keys ?? null;
  // A closed server hides a base directory from a user who has no access to it, but the survey of a path reveals it.
  return survey.denial === "may_not_read" && survey.isConfigured === true ? [] : null;
}

function checkDestination(
  up: readonly ExaminedServer[],
  path: VPath | null,
  directories: readonly string[],
): Finding | null {
  const addDirectory = (name: string): string => `add configs/${name}.yaml on every server, and reload them`;
  if (path === null)
    return directories.length > 0
      ? null
      : failure(up, "no server has a base directory", addDirectory("NAME"));
  const key = keyOf(path);
  if (!up.some((server) => server.settings.has(key) || deployKeysOf(server, key) !== null)) {
    const existing = listOf(directories.map((directory) => `/${directory}`));
    const remedy = `${existing === "" ? "" : `choose a path under ${existing}, or `}${addDirectory(printable(key))}`;
    return failure(up, `no server has the base directory /${printable(key)}`, remedy, "no_config");
  }
  const levels = up.flatMap(({ settings }) => settings.get(key)?.["num-levels"] ?? []).map(Number);
  const [expected] = levels;
  if (levelOf(path) === 0 || expected === undefined || levels.includes(levelOf(path))) return null;
  const form = printable(`/${key}${"/NAME".repeat(Math.min(Math.max(0, expected), LEVELS_MAX))}`);
  return failure(
    up,
    `${printable(path)} has the wrong depth, because the servers set num-levels: ${expected}`,
    `deploy to a path of the form ${form}`,
    "config_level_mismatch",
  );
}
const LEVELS_MAX = 16;

function describeKeys(keys: readonly UserKey[]): string {
  const names = keys.map(({ publicKey, comment }) => (comment ? comment : printFingerprint(publicKey)));
  return `${keys.length === 1 ? "the key" : "the keys"} ${listOf(names)}`;
}
