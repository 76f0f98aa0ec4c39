/**
 * Stops waiting for servers whose gossip no responding peer receives. A frozen or disconnected server refuses no connection,
 * so it would otherwise cost every survey all of its timeouts.
 *
 *   only unheard servers remain -> grace period -> request through a relay -> grace period -> silent
 *
 * Such a server may just be cut off from its peers, so it still gets a short time to respond. The peers' evidence counts only if
 * at least half of the servers have responded, because a minority may be the side that is cut off.
 */
import { DEFAULT_LIMITS } from "../../boundary/config.ts";
import type { Effect } from "../../boundary/effect.ts";
import { parseRfc3339 } from "../../core/base/rfc3339.ts";
import type { MonoMs, Now } from "../../core/model/ids.ts";
import { contactTimeoutMs } from "../../core/model/isolation.ts";
import { advanceSurveyRequests, finishServer } from "./routing.ts";
import type { SurveyState, SurveyTarget } from "./state.ts";

const GRACE_MS_MIN = 250;

/** Records for how long `reporter` has received no gossip from the peer at `address`. An unknown time counts as none. */
export function recordGossipContact(
  state: SurveyState,
  reporter: SurveyTarget,
  address: string,
  lastHeard: string | null,
): void {
  const heardAt = parseRfc3339(lastHeard ?? "");
  // Both times are from the reporter's clock.
  const silenceMs =
    heardAt === null || reporter.aheadMs === null ? 0 : state.wall + reporter.aheadMs - heardAt;
  state.shortestSilenceMs.set(address, Math.min(silenceMs, state.shortestSilenceMs.get(address) ?? Infinity));
}

export function planUnheardServers(state: SurveyState, now: Now, out: Effect[]): void {
  if (state.config.skipsUnheard !== true) return;
  const servers = [...state.servers.values()];
  const remaining = servers.filter(({ phase }) => phase === "asked" || phase === "waiting");
  const isApplicable =
    remaining.length > 0 &&
    remaining.every((server) => isUnheard(state, server)) &&
    state.byMachine.size >= servers.filter(({ phase }) => phase !== "done").length &&
    ![...state.waiting.values()].some(({ kind }) => kind === "resolve");
  if (!isApplicable) return void (state.unheardWait = null);
  const isKnownDown = remaining.every(
    ({ address }) => state.priorContact.get(address) === "down" || state.config.down?.includes(address),
  );
  // The time that the other servers have needed reflects the link and the load.
  const elapsedMs = now.mono - (servers[0]?.firstRequestAt ?? now.mono);
  const graceMs = Math.max(GRACE_MS_MIN, 2 * elapsedMs);
  const wait = (state.unheardWait ??= { graceMs, until: (now.mono + graceMs) as MonoMs, isRelaying: false });
  if (isKnownDown || (wait.isRelaying && now.mono >= wait.until)) {
    for (const server of remaining) finishServer(state, server, "silent");
  } else if (now.mono >= wait.until) {
    wait.isRelaying = true;
    wait.until = (now.mono + wait.graceMs) as MonoMs;
    for (const server of remaining) advanceSurveyRequests(state, server, now, out);
  }
}

function isUnheard(state: SurveyState, { address, names, phase, hasResponded }: SurveyTarget): boolean {
  if (phase !== "asked" || hasResponded || state.priorContact.get(address) === "up") return false;
  const silencesMs = [...names].flatMap((name) => state.shortestSilenceMs.get(name) ?? []);
  return silencesMs.length === 0
    ? [...names].some((name) => (state.silent.get(name)?.by.length ?? 0) > 0)
    : Math.min(...silencesMs) > contactTimeoutMs(state.servers.size - 1, DEFAULT_LIMITS);
}
