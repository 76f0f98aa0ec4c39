/** Creates the white-box checkers of a run and dispatches events to them. To add a checker, append it to `WATCHERS`. */
import type { Effect } from "../../kernel/effect.ts";
import type { Event } from "../../kernel/event.ts";
import type { NodeState } from "../../kernel/node.ts";
import type { Host } from "../world/host-types.ts";
import { SECOND } from "../world/timeline.ts";
import { watchAnswers } from "./answers.ts";
import { watchBooks } from "./books.ts";
import { watchCauses } from "./causes.ts";
import { watchEndings } from "./endings.ts";
import { watchFigures } from "./figures.ts";
import { watchKept } from "./kept.ts";
import { watchLostTime } from "./lost-time.ts";
import { watchMembership } from "./membership.ts";
import { watchRelayedConfirm } from "./relayed-confirm.ts";
import { watchReleases } from "./releases.ts";
import { watchRoom } from "./room.ts";
import { watchRules } from "./rules.ts";
import { causesIn, type Has, type Watched, type Watcher } from "./watcher.ts";

const WATCHERS: readonly ((cluster: Watched, has: Has) => Watcher)[] = [
  watchAnswers,
  watchBooks,
  watchCauses,
  watchEndings,
  watchFigures,
  watchKept,
  watchLostTime,
  watchMembership,
  watchRelayedConfirm,
  watchReleases,
  watchRoom,
  watchRules,
];

/**
 * The checkers are disabled in larger clusters, which are benchmarks, because the cost of polling a server grows with
 * its number of peers.
 */
const SERVERS_MAX = 20;
/**
 * Time allowed for problems to clear. A server retries a failed disk request within one minute, and an aborted image
 * after two.
 */
const SETTLED = 135 * SECOND;
const SETTLE_STEP = 3 * SECOND;

export type Watch = Required<Pick<Watcher, "started" | "ending" | "stepped" | "reported">> & {
  /**
   * Continues the run until the checkers find no violation on these servers, and fails if one persists for too long.
   */
  settle(hosts: readonly Host[], when: "healed" | "rests"): void;
};

/** @param speaks  true if the servers run Ciruela's kernel */
export function createWatch(cluster: Watched, speaks: boolean): Watch {
  const { script, world, nodes, hostile } = cluster;
  const has = causesIn(script);
  const isOn = speaks && script.cluster.nodes <= SERVERS_MAX;
  const watchers = isOn ? WATCHERS.map((create) => create(cluster, has)) : [];
  const lookedAt = new Map<string, number>();
  const isWatched = ({ name }: Host): boolean => isOn && nodes.has(name) && !hostile.has(name);

  function stepped(host: Host, event: Event, effects: readonly Effect[]): void {
    if (!isWatched(host) || (event.kind === "datagram" && effects.length === 0)) return;
    for (const effect of effects) {
      if (effect.kind !== "trace") continue;
      const { mark, fields } = effect;
      const word = (name: string): string => String(fields[name] ?? "");
      const said = { mark, fields, path: word("path"), image: word("image"), reason: word("reason") };
      for (const watcher of watchers) watcher.said?.(host, said);
    }
    for (const watcher of watchers) watcher.stepped?.(host, event, effects);
    const now = world.timeline.now();
    if (event.kind !== "wake" || now - (lookedAt.get(host.name) ?? 0) < 0.9 * SECOND) return;
    lookedAt.set(host.name, now);
    const state = stateOf(host);
    if (state !== null) for (const watcher of watchers) watcher.polled?.(host, state);
  }

  function wrongAt(hosts: readonly Host[], when: "healed" | "rests"): Error | undefined {
    return hosts.filter(isWatched).flatMap((host) => {
      const state = stateOf(host);
      return state === null ? [] : watchers.flatMap((watcher) => watcher[when]?.(host, state) ?? []);
    })[0];
  }

  return {
    stepped,
    started(host) {
      for (const watcher of watchers) watcher.started?.(host);
    },
    ending(host) {
      if (isWatched(host)) for (const watcher of watchers) watcher.ending?.(host);
    },
    reported(client, report) {
      for (const watcher of watchers) watcher.reported?.(client, report);
    },
    settle(hosts, when) {
      const until = world.timeline.now() + SETTLED;
      for (let wrong = wrongAt(hosts, when); wrong !== undefined; wrong = wrongAt(hosts, when)) {
        if (world.timeline.now() >= until) throw wrong;
        world.runUntil(world.timeline.now() + SETTLE_STEP);
      }
    },
  };
}

/** Returns the server's state, or null unless it has finished recovery and is not stopping. */
function stateOf(host: Host): NodeState | null {
  const state: Partial<NodeState> | null = host.inspect();
  return state?.runtime?.phase === "running" ? (state as NodeState) : null;
}
