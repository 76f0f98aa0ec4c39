/** The invariants of the reader's state, which the simulator checks after its steps. */
import { assert } from "../../core/base/assert.ts";
import { all, sum } from "../../core/base/iterables.ts";
import * as connections from "../../rpc/invariants.ts";
import type { ReaderState } from "./reader.ts";

export function assertInvariants({ resolving, fetching, links, waiting }: ReaderState): void {
  connections.assertInvariants(links);
  assert(
    resolving === sum(waiting.values(), ({ kind }) => kind === "resolve"),
    "the reader counts its name lookups in flight",
  );
  for (const { requestedOn } of fetching?.slots.values() ?? [])
    assert(
      all(requestedOn, (conn) => (links.conns.get(conn)?.calls.size ?? 0) > 0),
      "a requested block has a request on its connection",
    );
}
