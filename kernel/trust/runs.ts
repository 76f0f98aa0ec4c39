/** Which datagrams of a run are new. Datagrams overtake each other, so some late ones count, each once. */
import { setNewest } from "../bounded.ts";
import type { Address } from "../ids.ts";
import type { Seal } from "../security.ts";
import type { Run, TrustState } from "./state.ts";

/** Of one run. A sender counts the datagrams to all its peers, so these are the last ones that came here, not the last it sent. */
const COUNTS_MAX = 32;
/** Addresses: as many as a peer list has at most, each with another one. */
const RUNS_MAX = 20_000;

/** Null: this run has not answered from there. */
export function runAt({ runs }: TrustState, from: Address, { run: name }: Seal): Run | null {
  const run = runs.get(from);
  return run?.name === name ? run : null;
}

/** False for a datagram that has come already, or is too late. */
export function isNew(run: Run, count: number): boolean {
  const { counts } = run;
  if (count <= run.floor || counts.includes(count)) return false;
  const later = counts.findIndex((each) => each > count);
  counts.splice(later < 0 ? counts.length : later, 0, count);
  if (counts.length > COUNTS_MAX) run.floor = counts.shift() ?? 0;
  return true;
}

/**
 * A run has answered from an address. Of what it has sent before nothing counts any more: it may have been recorded.
 *
 * @returns false when that answer has come already, from another address of the same server
 */
export function answeredFrom({ runs }: TrustState, from: Address, { run: name, count }: Seal): boolean {
  const known = [...runs.values()].find((run) => run.name === name);
  if (known !== undefined && !isNew(known, count)) return false;
  setNewest(runs, from, known ?? { name, floor: count, counts: [] }, RUNS_MAX);
  return true;
}
