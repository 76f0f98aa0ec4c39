/** `cluster.key` in the configuration folder, as a server finds it at a start and at each later look. */
import { join } from "node:path";
import { type ClusterKey, type ClusterKeys, parseClusterKeys } from "../trust/cluster-key.ts";
import { rememberLast } from "./last-result.ts";
import { type Problem, wholeFile } from "./problem.ts";
import { readTextFile } from "./text-file.ts";

export const CLUSTER_KEY = "cluster.key";

export type Found<Value> = {
  readonly value: Value;
  /** Why the files cannot be used; then `value` is empty. */
  readonly problems: readonly Problem[];
  /** What is wrong with files that are used all the same. */
  readonly warnings: readonly Problem[];
};

const remember = rememberLast<ClusterKeys>();

/** Without a file there are neither keys nor problems. */
export function readClusterKeys(path: string): Found<readonly ClusterKey[]> {
  const file = join(path, CLUSTER_KEY);
  const read = readTextFile(file, path);
  if (read.kind === "missing") return { value: [], problems: [], warnings: [] };
  if (read.kind === "wrong")
    return { value: [], problems: [wholeFile(file, read.what, read.mend)], warnings: [] };
  const { keys, problems } = remember(`${file}\0${read.bytes.toString("latin1")}`, () =>
    parseClusterKeys(file, read.bytes),
  );
  return { value: keys, problems, warnings: problems.length > 0 ? [] : readableByOthers(file, read.mode) };
}

/** Any right of users outside of the file's group. */
const OTHERS = 0o007;

export function readableByOthers(file: string, mode: number): readonly Problem[] {
  const mend = `run chmod o= ${file}; if they may have read the key, rotate it`;
  return (mode & OTHERS) === 0
    ? []
    : [wholeFile(file, "other users on this machine can access the cluster key", mend)];
}
