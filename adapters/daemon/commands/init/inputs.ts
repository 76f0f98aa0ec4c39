/** Reads and validates the keys and the user that the options of `ciruela-server init` name. */
import { spawnSync } from "node:child_process";
import { isatty } from "node:tty";
import { linesOf } from "../../../../kernel/core/base/text.ts";
import type { PublicKey } from "../../../../kernel/signatures/public-key.ts";
import { type ClusterKey, parseClusterKeys } from "../../../crypto/auth/cluster-key.ts";
import { isPipe, readBoundedStream } from "../../../crypto/ssh-keys/piped-keys.ts";
import { parsePublicKeys } from "../../../crypto/ssh-keys/public-keys.ts";
import { openReadStream } from "../../../process/io/open-read-stream.ts";
import { type ConfigProblem, fileProblem } from "../../../config/config-problem.ts";
import { readTextFile } from "../../../config/text-file.ts";

/** A public key with its line for `master.key`. */
export type DeployKey = { readonly key: PublicKey; readonly line: string };

export type FileOwner = { readonly uid: number; readonly gid: number; readonly groups: readonly number[] };

const STDIN = "-";
const DEFAULT_USER = "ciruela";
const PUBLIC_KEY_REMEDY = "give the .pub file of a key from `ssh-keygen -t ed25519`";

/** Returns the distinct keys of all files, and appends any errors to `problems`. */
export async function readDeployKeys(
  files: readonly string[],
  problems: ConfigProblem[],
): Promise<readonly DeployKey[]> {
  const found = new Map<string, DeployKey>();
  for (const file of files) {
    const bytes = await readInput(file, PUBLIC_KEY_REMEDY, problems);
    if (bytes === null) continue;
    const label = labelOf(file);
    if (bytes.includes("PRIVATE KEY-----")) {
      const remedy = file === STDIN ? PUBLIC_KEY_REMEDY : `give its public key, usually ${file}.pub`;
      problems.push(fileProblem(label, "this is a private key, which must stay on the client", remedy));
      continue;
    }
    const parsed = parsePublicKeys(label, bytes);
    // A warning means that a key or one of its restrictions would be ignored, which a new configuration should not do.
    const errors = [...parsed.problems, ...parsed.warnings];
    const keys = linesOf(bytes.toString("utf8").replace(/^\ufeff/, "")).flatMap((line) => {
      const { keys: permanent, ending } = parsePublicKeys(label, Buffer.from(line));
      const valid = [...permanent, ...ending.flatMap(({ key, until }) => (until > Date.now() ? [key] : []))];
      return valid.map((key) => ({ key, line: line.trim() }));
    });
    if (errors.length === 0 && keys.length === 0)
      errors.push(fileProblem(label, "contains no valid public key", PUBLIC_KEY_REMEDY));
    problems.push(...errors);
    for (const each of keys) if (!found.has(each.key)) found.set(each.key, each);
  }
  return [...found.values()];
}

export async function readGivenClusterKeys(
  file: string | null,
  problems: ConfigProblem[],
): Promise<readonly ClusterKey[]> {
  if (file === null) return [];
  const bytes = await readInput(file, "give a file from `ciruela-server keygen`", problems);
  if (bytes === null) return [];
  const parsed = parseClusterKeys(labelOf(file), bytes);
  problems.push(...parsed.problems);
  return parsed.keys;
}

/** Reads a file, a pipe or standard input. */
async function readInput(file: string, remedy: string, problems: ConfigProblem[]): Promise<Buffer | null> {
  const fail = (what: string, advice = remedy): null => {
    problems.push(fileProblem(labelOf(file), what, advice));
    return null;
  };
  if (file !== STDIN && !isPipe(file)) {
    const read = readTextFile(file);
    if (read.kind === "read") return read.bytes;
    return read.kind === "missing" ? fail("no such file") : fail(read.what);
  }
  if (file === STDIN && isatty(0)) return fail("is a terminal", "redirect it from the key file with < FILE");
  const bytes = await readBoundedStream(() => (file === STDIN ? process.stdin : openReadStream(file)));
  return typeof bytes === "string" ? fail(bytes) : bytes;
}

function labelOf(file: string): string {
  return file === STDIN ? "stdin" : file;
}

/**
 * Returns the user who must own the cluster key and the data, or null to leave them to the current user. Returns
 * "unknown" if `--user` names a user who does not exist.
 */
export function findOwner(user: string | null): FileOwner | "unknown" | null {
  if (user === null) return process.getuid?.() === 0 ? lookUpUser(DEFAULT_USER) : null;
  // A container's user has only a number, which is also its group.
  const id = Number(user);
  return lookUpUser(user) ?? (/^\d{1,9}$/.test(user) ? { uid: id, gid: id, groups: [id] } : "unknown");
}

/** Runs `id`, because Node.js cannot look up another user, and `/etc/passwd` omits users from other name services. */
function lookUpUser(user: string): FileOwner | null {
  const { status, stdout } = spawnSync("id", ["--", user], { encoding: "utf8" });
  const [, uid, gid] = status === 0 ? (/^\S*?=(\d+)\S* \S*?=(\d+)/.exec(stdout) ?? []) : [];
  if (uid === undefined || gid === undefined) return null;
  const groups = [...stdout.matchAll(/[=,](\d+)/g)].slice(1).map(([, group]) => Number(group));
  return { uid: Number(uid), gid: Number(gid), groups };
}
