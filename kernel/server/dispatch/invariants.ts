/**
 * The server's self-check: calls the `assertInvariants` function of every module.
 *
 * The simulator and the tests call it between steps. It takes time in proportion to the state, so the server itself
 * neither calls nor bundles it. A check must not change the state, not even a cache, because runs must be the same
 * whether or not it is called.
 */
import { assert } from "../../core/base/assert.ts";
import { all } from "../../core/base/iterables.ts";
import type { NodeState } from "../state/node-state.ts";
import * as catalog from "../../reconciliation/invariants.ts";
import * as connections from "../../rpc/invariants.ts";
import * as gossip from "../../gossip/invariants.ts";
import * as membership from "../cluster/membership/invariants.ts";
import * as auth from "../cluster/auth/invariants.ts";
import * as admission from "../replication/admission/invariants.ts";
import * as votes from "../replication/votes/invariants.ts";
import * as records from "../records/invariants.ts";
import * as receipts from "../replication/receipts/invariants.ts";
import * as downloads from "../replication/downloads/invariants.ts";
import * as antiEntropy from "../replication/anti-entropy/invariants.ts";
import * as serving from "../replication/serving/invariants.ts";
import * as watchers from "../replication/serving/watcher-invariants.ts";
import * as retention from "../maintenance/retention/invariants.ts";
import * as scrub from "../maintenance/scrub/invariants.ts";
import * as presence from "../maintenance/scrub/presence-invariants.ts";
import * as gc from "../maintenance/gc/invariants.ts";
import * as space from "../maintenance/space/invariants.ts";
import * as directories from "../maintenance/directories/invariants.ts";
import * as history from "../releases/history/invariants.ts";
import * as hooks from "../releases/hooks/invariants.ts";
import * as services from "../releases/services/invariants.ts";
import * as canary from "../releases/canary/invariants.ts";
import * as problems from "../monitoring/problems/invariants.ts";
import * as stalls from "../monitoring/stalls/invariants.ts";
import { SWEEP_INTERVAL_MS } from "../replication/downloads/downloads.ts";
import { type OutstandingWork, outstandingWorkOf } from "../state/outstanding-work.ts";

type ModuleName = Exclude<keyof NodeState, "config" | "now" | "effects">;

/** A new field of `NodeState` does not compile until it has a check here. */
const CHECKS: Readonly<Record<ModuleName, (node: NodeState, work: OutstandingWork) => void>> = {
  runtime: assertRuntimeInvariants,
  catalog: (node) => catalog.assertInvariants(node.catalog),
  connections: (node) => connections.assertInvariants(node.connections),
  gossip: (node) => gossip.assertInvariants(node.gossip),
  membership: membership.assertInvariants,
  auth: auth.assertInvariants,
  admission: admission.assertInvariants,
  votes: votes.assertInvariants,
  records: records.assertInvariants,
  receipts: receipts.assertInvariants,
  downloads: downloads.assertInvariants,
  antiEntropy: antiEntropy.assertInvariants,
  serving: serving.assertInvariants,
  watchers: watchers.assertInvariants,
  retention: retention.assertInvariants,
  scrub: scrub.assertInvariants,
  presence: presence.assertInvariants,
  gc: gc.assertInvariants,
  space: space.assertInvariants,
  directories: directories.assertInvariants,
  history: history.assertInvariants,
  hooks: hooks.assertInvariants,
  services: services.assertInvariants,
  canary: canary.assertInvariants,
  problems: problems.assertInvariants,
  stalls: stalls.assertInvariants,
};

/** Throws if the state of a running server breaks an invariant. Start-up and shutdown leave work unfinished on purpose. */
export function assertInvariants(node: NodeState): void {
  if (node.runtime.phase !== "running") return;
  const work = outstandingWorkOf(node);
  for (const check of Object.values(CHECKS)) check(node, work);
}

function assertRuntimeInvariants({ runtime, gossip, config, now, effects }: NodeState): void {
  const { operations, clock, sweepAt, pollAt } = runtime;
  const { gossipIntervalMs, silenceMs, listingIntervalMs } = config.limits;
  assert(effects.length === 0, "a step returns all its effects");
  assert(
    all(operations.waiting.keys(), (op) => op < operations.nextOp),
    "an operation ID is not issued twice",
  );
  assert(clock.mono <= now.mono, "the last round is not in the future");
  assert(gossip.rounds.nextAt <= now.mono + gossipIntervalMs, "the next round is at most one interval away");
  assert(sweepAt <= now.mono + SWEEP_INTERVAL_MS, "the next sweep is at most one interval away");
  assert(
    pollAt <= now.mono + Math.max(silenceMs, listingIntervalMs),
    "the next poll is at most one interval away",
  );
}

/** Throws if a running server has left timed work undone. This holds only directly after a `wake` event. */
export function assertTimersHandled({ runtime, gossip, connections, now }: NodeState): void {
  if (runtime.phase !== "running") return;
  assert(
    Math.min(runtime.sweepAt, gossip.rounds.nextAt) >= now.mono,
    "a wake event runs the sweep and the round that are due",
  );
  for (const { calls } of connections.conns.values())
    assert(
      all(calls.values(), ({ until }) => until > now.mono - SWEEP_INTERVAL_MS),
      "a request expires within one sweep of its deadline",
    );
}
