/** Reads `cluster.key` from the configuration directory, at start-up and on every later poll. */
import { join } from "node:path";
import { type ClusterKey, type ClusterKeys, parseClusterKeys } from "../../../crypto/auth/cluster-key.ts";
import { memoiseLast } from "../values/memoise.ts";
import { type ConfigProblem, fileProblem } from "../../../config/config-problem.ts";
import { readTextFile } from "../../../config/text-file.ts";

export const CLUSTER_KEY_FILE = "cluster.key";

export type LoadResult<Value> = {
  readonly value: Value;
  /** Errors that make the files unusable. If there are any, `value` is empty. */
  readonly problems: readonly ConfigProblem[];
  /** Problems that do not prevent the files from being used. */
  readonly warnings: readonly ConfigProblem[];
};

const memoised = memoiseLast<ClusterKeys>();

/** Reads the cluster keys. A missing file yields no keys and is not an error. */
export function readClusterKeys(path: string): LoadResult<readonly ClusterKey[]> {
  const file = join(path, CLUSTER_KEY_FILE);
  const read = readTextFile(file, path);
  if (read.kind === "missing") return { value: [], problems: [], warnings: [] };
  if (read.kind === "wrong")
    return { value: [], problems: [fileProblem(file, read.what, read.remedy)], warnings: [] };
  const { keys, problems } = memoised(`${file}\0${read.bytes.toString("latin1")}`, () =>
    parseClusterKeys(file, read.bytes),
  );
  return { value: keys, problems, warnings: problems.length > 0 ? [] : permissionWarnings(file, read.mode) };
}

/** Permission bits for users other than the file's owner and group. */
const OTHER_USERS_MODE_BITS = 0o007;

/** Returns a warning if the file mode gives other users any access to a secret. */
export function permissionWarnings(file: string, mode: number): readonly ConfigProblem[] {
  const remedy = `run chmod o= ${file}; if they may have read the key, rotate it`;
  return (mode & OTHER_USERS_MODE_BITS) === 0
    ? []
    : [fileProblem(file, "other users on this machine can access the cluster key", remedy)];
}
