/**
 * The operations and requests whose results a server awaits, grouped by kind. The modules' invariants compare their
 * flags and counters with it, because a flag without an operation is never cleared.
 */
import type { NodeState, PendingOperation, RequestTag } from "./node-state.ts";

type OfKind<Union, Kind> = Union extends { readonly kind: infer Own }
  ? Kind extends Own
    ? Union
    : never
  : never;

export type OutstandingWork = {
  /** Returns the pending disk requests, verifications, hooks and page requests of these kinds. */
  operations<Kind extends PendingOperation["kind"]>(
    ...kinds: readonly Kind[]
  ): readonly OfKind<PendingOperation, Kind>[];
  /** Returns the tags of the RPC requests of this kind that await a response. */
  requests<Kind extends RequestTag["kind"]>(kind: Kind): readonly OfKind<RequestTag, Kind>[];
};

const NONE: readonly never[] = [];

export function outstandingWorkOf({ runtime, connections }: NodeState): OutstandingWork {
  const operations = new Map<string, PendingOperation[]>();
  const requests = new Map<string, RequestTag[]>();
  for (const each of runtime.operations.waiting.values()) addTo(operations, each);
  for (const { calls } of connections.conns.values())
    for (const { tag } of calls.values()) addTo(requests, tag);
  return {
    operations: (...kinds) => itemsOf(operations, kinds),
    requests: (kind) => itemsOf(requests, [kind]),
  };
}

function addTo<Item extends { readonly kind: string }>(groups: Map<string, Item[]>, item: Item): void {
  const group = groups.get(item.kind);
  if (group === undefined) groups.set(item.kind, [item]);
  else group.push(item);
}

function itemsOf<Item, Kind extends string>(
  groups: ReadonlyMap<string, readonly Item[]>,
  kinds: readonly Kind[],
): readonly OfKind<Item, Kind>[] {
  let items: readonly Item[] = NONE;
  for (const kind of kinds) {
    const group = groups.get(kind);
    if (group !== undefined) items = items.length === 0 ? group : [...items, ...group];
  }
  return items as readonly OfKind<Item, Kind>[];
}
