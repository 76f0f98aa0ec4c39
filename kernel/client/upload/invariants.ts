/** The invariants of the uploader's state, which the simulator checks after its steps. */
import { assert } from "../../core/base/assert.ts";
import { all, sum } from "../../core/base/iterables.ts";
import * as connections from "../../rpc/invariants.ts";
import type { UploaderState } from "./uploader.ts";

export function assertInvariants({ clusters, transfers, links, waiting }: UploaderState): void {
  connections.assertInvariants(links);
  assert(
    sum(clusters, (each) => each.resolving + each.resolvingNames.size) ===
      sum(waiting.values(), ({ kind }) => kind === "resolve" || kind === "look_up"),
    "the clusters count their name lookups in flight",
  );
  for (const { discovered, nameUses, conns, finished } of transfers) {
    assert(discovered.size === sum(nameUses.values(), Number), "each discovered server uses one name");
    assert(
      finished !== null || all(conns.keys(), (conn) => links.conns.has(conn)),
      "a running transfer forgets a closed connection",
    );
  }
  assert(
    sum(transfers, ({ servers }) => sum(servers.values(), (each) => each.relayedPoll?.isInFlight === true)) <=
      sum(waiting.values(), ({ kind }) => kind === "relayed_confirm"),
    "a relayed poll that is in flight has a request",
  );
}
