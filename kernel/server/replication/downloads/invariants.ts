/** The invariants of a server's downloads: they agree with the catalog, and what they hold ends with them. */
import { assert } from "../../../core/base/assert.ts";
import { all, sum } from "../../../core/base/iterables.ts";
import type { NodeState } from "../../state/node-state.ts";
import type { OutstandingWork } from "../../state/outstanding-work.ts";
import { commitStatusOf } from "../../../block-scheduling/download-state.ts";
import * as scheduling from "../../../block-scheduling/invariants.ts";
import { getEntry } from "../../../reconciliation/catalog.ts";
import type { VPath } from "../../../core/model/ids.ts";
import { CACHE_BYTES_MAX, ENTRY_BYTES } from "../../../rpc/compressed-cache.ts";
import { findDownloadByStage, RECIPE_TABLES_MAX } from "../../state/replication/downloads.ts";

const COMMIT_ACTIVITY = { running: "committing", unknown: "unsure" } as const;

export function assertInvariants(node: NodeState, work: OutstandingWork): void {
  const { downloads, admission, connections } = node;
  const { subscriptions, compressed } = downloads;
  const requests = work.requests("fetch");
  for (const download of [...downloads.running.values(), ...downloads.early.values()]) {
    const isOwn = ({ stage }: { readonly stage: string }): boolean => stage === download.pending.stage;
    scheduling.assertInvariants(
      download,
      requests.filter(isOwn).map(({ purpose }) => purpose),
      work
        .operations("fetch")
        .filter(isOwn)
        .map(({ purpose }) => purpose),
    );
  }
  assertCatalogAgrees(node, work);
  for (const { pending } of downloads.early.values())
    assert(
      [...admission.storing.values()].some(
        (each) => each.kind === "promised" && each.promised.stage === pending.stage,
      ),
      "an early start lasts only while its upload record is being written",
    );
  assert(
    all(downloads.pushedIndexes.keys(), (conn) => connections.conns.has(conn)),
    "a closed connection has no pushed index",
  );
  assert(
    downloads.pacing.pace.reserved === sum(requests, ({ purpose }) => "bytes" in purpose && purpose.bytes),
    "download bandwidth is reserved for exactly the requests in flight",
  );
  for (const followers of subscriptions.incoming.values())
    assert(
      followers.size > 0 && all(followers.keys(), (conn) => connections.conns.has(conn)),
      "a follower's subscription ends with its connection",
    );
  for (const { conn, path, stage } of subscriptions.outgoing.values())
    assert(
      connections.conns.has(conn) && findDownloadByStage(downloads, path, stage) !== undefined,
      "a subscription to a neighbour ends with its connection or its download",
    );
  assert(
    compressed.bytes ===
      sum(compressed.images.values(), ({ streams }) =>
        sum(streams.values(), ({ bytes }) => bytes.length + ENTRY_BYTES),
      ),
    "the cache of compressed blocks counts its bytes",
  );
  assert(
    compressed.bytes <= CACHE_BYTES_MAX && downloads.recipes.size <= RECIPE_TABLES_MAX,
    "the caches of compressed blocks and recipes are within their limits",
  );
}

function assertCatalogAgrees({ downloads: { running }, catalog }: NodeState, work: OutstandingWork): void {
  for (const [path, download] of running) {
    const entry = getEntry(catalog, path);
    assert(
      entry.pending?.stage === download.pending.stage,
      "a download belongs to the pending upload of its path",
    );
    const commit = commitStatusOf(download);
    assert(
      entry.work === (commit === null ? "fetching" : COMMIT_ACTIVITY[commit]),
      "the catalog shows whether a download is fetching, committing or has failed to commit",
    );
  }
  for (const [base, { entries }] of catalog.bases)
    for (const [name, { pending, work: activity }] of entries) {
      const path = `${base}/${name}` as VPath;
      if (pending === null || running.has(path)) continue;
      assert(
        activity === "none" || activity === "removing",
        "a path that is marked as downloading has a download",
      );
      assert(
        work.operations("restore").some((each) => each.path === path),
        "a pending upload has a download, unless its restore is being recorded",
      );
    }
}
