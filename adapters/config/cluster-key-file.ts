/** Reads `cluster.key` from the configuration directory, at start-up and on every later poll. */
import { join } from "node:path";
import { type ClusterKey, type ClusterKeys, parseClusterKeys } from "../trust/cluster-key.ts";
import { rememberLast } from "./last-result.ts";
import { type Problem, wholeFile } from "./problem.ts";
import { readTextFile } from "./text-file.ts";

export const CLUSTER_KEY = "cluster.key";

export type Found<Value> = {
  readonly value: Value;
  /** Errors that make the files unusable. If there are any, `value` is empty. */
  readonly problems: readonly Problem[];
  /** Problems that do not prevent the files from being used. */
  readonly warnings: readonly Problem[];
};

const remember = rememberLast<ClusterKeys>();

/** Reads the cluster keys. A missing file yields no keys and is not an error. */
export function readClusterKeys(path: string): Found<readonly ClusterKey[]> {
  const file = join(path, CLUSTER_KEY);
  const read = readTextFile(file, path);
  if (read.kind === "missing") return { value: [], problems: [], warnings: [] };
  if (read.kind === "wrong")
    return { value: [], problems: [wholeFile(file, read.what, read.remedy)], warnings: [] };
  const { keys, problems } = remember(`${file}\0${read.bytes.toString("latin1")}`, () =>
    parseClusterKeys(file, read.bytes),
  );
  return { value: keys, problems, warnings: problems.length > 0 ? [] : readableByOthers(file, read.mode) };
}

/** Permission bits for users other than the file's owner and group. */
const OTHERS = 0o007;

/** Returns a warning if the file mode gives other users any access to a secret. */
export function readableByOthers(file: string, mode: number): readonly Problem[] {
  const mend = `run chmod o= ${file}; if they may have read the key, rotate it`;
  return (mode & OTHERS) === 0
    ? []
    : [wholeFile(file, "other users on this machine can access the cluster key", mend)];
}
