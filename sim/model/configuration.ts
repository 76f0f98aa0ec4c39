/** The documented rules on keys and directories: which signatures and paths a configuration admits. */
import type { NodeSpec } from "../runner/protocols/protocol-interface.ts";
import type { Signature } from "./facts.ts";

/** A server rejects a signature that is further ahead of its clock than this. */
export const FUTURE_SIGNATURE_MAX_MS = 300_000;

/** Returns the first component of a virtual path, which names a configured directory. */
export function directoryKeyOf(path: string): string {
  return path.split("/")[1] ?? "";
}

export function baseOf(path: string): string {
  return path.slice(0, path.lastIndexOf("/"));
}

function isInMainDirectory({ directories }: NodeSpec, path: string): boolean {
  return directories[0]?.key === directoryKeyOf(path);
}

/** Identifies where and how a server stores its main directory. A reload that changes this scans the directory again. */
export function layoutOf({ isServing, directories, levels }: NodeSpec): string {
  return `${isServing} ${directories[0]?.root} ${levels}`;
}

/** Returns true if the path is in a configured directory, and has the depth that `num-levels` requires. */
export function serves(config: NodeSpec, path: string): boolean {
  if (path.split("/").length !== config.levels + 2) return false;
  if (isInMainDirectory(config, path)) return config.isServing;
  return config.beside?.some(({ key }) => key === directoryKeyOf(path)) === true;
}

/**
 * Returns true if the signing key may write to the path. The key `second` is limited to the main directory. A retired key
 * stays valid for earlier signatures that come from a peer.
 */
export function trusts(
  config: NodeSpec,
  { path, key, timestamp }: Pick<Signature, "path" | "key" | "timestamp">,
  from: "peer" | "client" = "peer",
): boolean {
  const rule = config.keys.find((each) => each.key === key);
  if (rule === undefined || (key === "second" && !isInMainDirectory(config, path))) return false;
  return timestamp <= (rule.until ?? Infinity) && (from === "peer" || rule.uploads);
}
