/**
 * Replay protection for sealed datagrams. Each sending process (called a run in the seal) numbers its datagrams. They
 * can be reordered in transit, so a sliding window accepts recent numbers in any order, but each only once.
 */
import { setNewest } from "../bounded.ts";
import type { Address } from "../ids.ts";
import type { Seal } from "../security.ts";
import type { Run, TrustState } from "./state.ts";

/**
 * Window size, in datagrams received. The numbers have gaps, because a sender uses one counter for all of its peers.
 */
const COUNTS_MAX = 32;
/** Maximum number of tracked addresses: two for each entry of the largest peer list. */
const RUNS_MAX = 20_000;

/**
 * Returns the replay window of the sending process, or null if it has not responded to a challenge from this address.
 */
export function runAt({ replayWindows: runs }: TrustState, from: Address, { run: name }: Seal): Run | null {
  const run = runs.get(from);
  return run?.name === name ? run : null;
}

/** Records a sequence number. Returns false if it is a duplicate or is older than the window. */
export function isNew(run: Run, count: number): boolean {
  const { counts } = run;
  if (count <= run.floor || counts.includes(count)) return false;
  const later = counts.findIndex((each) => each > count);
  counts.splice(later < 0 ? counts.length : later, 0, count);
  if (counts.length > COUNTS_MAX) run.floor = counts.shift() ?? 0;
  return true;
}

/**
 * Starts a replay window for a process that has responded to a challenge. Its earlier datagrams are rejected from now
 * on, because an attacker may have recorded them.
 *
 * @returns false if this response has already arrived from another address of the same server
 */
export function answeredFrom({ replayWindows: runs }: TrustState, from: Address, { run: name, count }: Seal): boolean {
  const known = [...runs.values()].find((run) => run.name === name);
  if (known !== undefined && !isNew(known, count)) return false;
  setNewest(runs, from, known ?? { name, floor: count, counts: [] }, RUNS_MAX);
  return true;
}
