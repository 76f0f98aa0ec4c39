/**
 * Replay protection for sealed datagrams. Each sending process (called a run in the seal) numbers its datagrams. They
 * can be reordered in transit, so a sliding window accepts recent numbers in any order, but each only once.
 */
import { setNewest } from "../../../core/base/bounded-map.ts";
import type { Address } from "../../../core/model/ids.ts";
import type { DatagramSeal } from "../../../boundary/security-mode.ts";
import type { ReplayWindow, AuthState } from "../../state/cluster/auth.ts";

/**
 * Window size, in datagrams received. The numbers have gaps, because a sender uses one counter for all of its peers.
 */
export const WINDOW_SIZE = 32;
/** Maximum number of addresses with a replay window: two for each entry of the largest allowed peer list. */
export const WINDOWS_MAX = 20_000;

/**
 * Returns the replay window of the sending process, or null if it has not responded to a challenge from this address.
 */
export function replayWindowAt(
  { replayWindows }: AuthState,
  from: Address,
  { run: name }: DatagramSeal,
): ReplayWindow | null {
  const replayWindow = replayWindows.get(from);
  return replayWindow?.name === name ? replayWindow : null;
}

/** Records a sequence number. Returns false if it is a duplicate or is older than the window. */
export function acceptSequenceNumber(replayWindow: ReplayWindow, count: number): boolean {
  const { counts } = replayWindow;
  if (count <= replayWindow.floor || counts.includes(count)) return false;
  const later = counts.findIndex((each) => each > count);
  counts.splice(later < 0 ? counts.length : later, 0, count);
  if (counts.length > WINDOW_SIZE) replayWindow.floor = counts.shift() ?? 0;
  return true;
}

/**
 * Starts a replay window for a process that has responded to a challenge. Its earlier datagrams are rejected from now
 * on, because an attacker may have recorded them.
 *
 * @returns false if this response has already arrived from another address of the same server
 */
export function openReplayWindow(
  { replayWindows }: AuthState,
  from: Address,
  { run: name, count }: DatagramSeal,
): boolean {
  const known = [...replayWindows.values()].find((replayWindow) => replayWindow.name === name);
  if (known !== undefined && !acceptSequenceNumber(known, count)) return false;
  setNewest(replayWindows, from, known ?? { name, floor: count, counts: [] }, WINDOWS_MAX);
  return true;
}
