/**
 * The reference model of what an update may cost. The difference between the uploaded tree and the previous version
 * determines how much a server fetches, links, hashes and writes, and how much a client hashes.
 */
import { DEFAULT_LIMITS } from "../../../kernel/boundary/config.ts";
import type { FsCall } from "../../../kernel/storage/io/syscall-types.ts";
import { sumBy } from "../../runner/checking/counters.ts";
import type { ClientSpec } from "../../runner/protocols/protocol-interface.ts";
import { EDITED_CONTENTS } from "../../world/disk/content/edited-trees.ts";
import { changedEntries, type Content, contentBytes } from "../../world/disk/content/generated-trees.ts";
import { SECOND } from "../../world/hosts/timeline.ts";
import { expectedBlocksOf } from "../black-box/network/expected-blocks.ts";
import type { LoggedTraceEvent } from "../dispatch.ts";
import {
  contentAt,
  DISK_FAULT_CAUSES,
  FALSE_MESSAGE_CAUSES,
  type HasFault,
  type InspectedCluster,
  signersOf,
  type WhiteBoxChecker,
  committedImageAt,
} from "../white-box/checker.ts";
import { between, expectMatch, firstFaultAt } from "./expectations.ts";

/** `previous` is null if the path is empty, or if its last download ended so recently that its tree may be in use. */
type DownloadRecord = { readonly previous: string | null; readonly hashedBefore: number; isExact: boolean };

const SETTLED_MICROS = 0.7 * SECOND;
const CACHED_FILES_MIN = 256; // a client does not cache the digests of a small tree
const PAGE_BYTES = 4_096;
const HASHING_REQUESTS: readonly string[] = ["prepare_stage", "commit", "digest_files"];

export function createTransferChecker(cluster: InspectedCluster, has: HasFault): WhiteBoxChecker {
  if (has("*", ...FALSE_MESSAGE_CAUSES)) return {};
  const { script, limits, world, clients, oracle } = cluster;
  const networkOnlyUntil = firstFaultAt(script, ({ kind }) => kind === "link" || kind === "rate");
  /** By server and path. */
  const downloads = new Map<string, DownloadRecord>();
  const doneAt = new Map<string, number>();
  /** By host: the bytes of files that it has hashed. */
  const hashed = new Map<string, number>();

  const contentOf = (upload: number): Content => oracle.ledger.uploads.get(upload)?.content ?? new Map();
  const isLarge = (content: Content): boolean =>
    contentBytes(content) + PAGE_BYTES * content.size >= limits.verifiedCacheBytesMin;
  const isInRange = between(EDITED_CONTENTS.from, EDITED_CONTENTS.from + EDITED_CONTENTS.count - 1);
  const editedUploadOf = (path: string, image: string | null): ClientSpec["upload"] | undefined =>
    signersOf(cluster, path, image ?? "").find(
      (each) => each.known === null && isInRange(each.upload.content),
    )?.upload;

  function missingBytesOf(content: Content, before: Content): number {
    const missing = new Set(expectedBlocksOf(content).map(oracle.shared));
    for (const block of expectedBlocksOf(before)) missing.delete(oracle.shared(block));
    return sumBy([...missing], ({ length }) => length);
  }

  function checkDownload(name: string, { path, image, fields }: LoggedTraceEvent): void {
    const record = downloads.get(`${name} ${path}`) ?? { previous: null, hashedBefore: 0, isExact: false };
    const [before, content] = [contentAt(cluster, path, record.previous), contentAt(cluster, path, image)];
    const [total, changed] = [contentBytes(content), contentBytes(changedEntries(content, before))];
    const actual = { ...fields, hashed_bytes: (hashed.get(name) ?? 0) - record.hashedBefore };
    const expect = (pattern: object): void =>
      expectMatch("fetched_again", `${name} downloads ${path}`, actual, pattern);
    if (!has(name, ...DISK_FAULT_CAUSES, "reload", "slow", "hang", "freeze", "pause"))
      expect({ fetched_bytes: between(0, changed) });
    const isLocal = (host: string): boolean => host === name || host === "*";
    const intactUntil = firstFaultAt(
      script,
      (action) =>
        ("host" in action ? !isLocal(action.host) : action.kind === "link") || action.kind === "rate",
    );
    if (!record.isExact || world.timeline.now() >= intactUntil || record.previous === image) return;
    const missing = missingBytesOf(content, before);
    const isEntryPoint = signersOf(cluster, path, image).some(
      ({ upload }) => upload.to.length === 1 && upload.to[0] === name,
    );
    // An edited tree shares nearly all its bytes, but no blocks, with one whose files are as many and as large.
    const [next, basis] = [editedUploadOf(path, image), editedUploadOf(path, record.previous)];
    const usesDeltas =
      next !== undefined &&
      basis !== undefined &&
      basis.files >= next.files &&
      basis.bytes >= next.bytes &&
      (isEntryPoint || world.timeline.now() < networkOnlyUntil) &&
      missing >= DEFAULT_LIMITS.deltaBytesMin &&
      limits.basisBytesMax >= total &&
      !has("*", "disable", "config");
    // A check hook may modify files, and a retained version may have rotted, so both are hashed again.
    const { hooks, versions } = script.cluster;
    const usesCache = isLarge(content) && isLarge(before) && (hooks ?? versions) === undefined;
    expect({
      fetched_bytes: between(0, usesDeltas ? missing / 2 : missing),
      linked_bytes: between(total - changed, total),
      hashed_bytes: between(0, usesCache ? 2 * changed : 2 * total),
    });
  }

  /** Returns the bytes that a client must hash: all of them, unless it can trust the cache of the previous client. */
  function scanBytesOf({ id, upload }: ClientSpec, content: Content): number {
    const previous = [...clients.values()].findLast(
      (each) => each.upload.client === upload.client && each.id < id && each.signer === undefined,
    );
    const isCached = [upload, previous?.upload].every(
      (each) =>
        each?.caches === true &&
        each.files >= CACHED_FILES_MIN &&
        (each.stamps ?? each.cacheFault ?? each.other ?? each.back) === undefined,
    );
    if (!isCached || previous === undefined || !hashed.has(previous.name)) return contentBytes(content);
    const hasExited = world.host(previous.name)?.state() === "down";
    return contentBytes(hasExited ? changedEntries(content, contentOf(previous.id)) : content);
  }

  return {
    onFsCall({ name }, call, request) {
      const bytes = hashedBytesOf(call);
      if (bytes > 0 && HASHING_REQUESTS.includes(request)) hashed.set(name, (hashed.get(name) ?? 0) + bytes);
    },
    onClientReport(client, { type }) {
      const { id, name, upload } = client;
      const isHealthy =
        upload.other === undefined && !has(upload.client, ...DISK_FAULT_CAUSES, "crash", "restart");
      if (type !== "scanned" || !isHealthy) return;
      const pattern = { hashed_bytes: between(0, scanBytesOf(client, contentOf(id))) };
      expectMatch("fetched_again", `${name} scans`, { hashed_bytes: hashed.get(name) ?? 0 }, pattern);
    },
    onTraceEvent({ name }, event) {
      const { mark, path } = event;
      const [location, now] = [`${name} ${path}`, world.timeline.now()];
      if (mark === "download_started") {
        const isSettled = now - (doneAt.get(location) ?? 0) > SETTLED_MICROS;
        // Concurrent downloads share the disk, so their costs cannot be separated.
        const others = [...downloads].filter(([key]) => key.startsWith(`${name} `));
        for (const [, other] of others) other.isExact = false;
        const previous = isSettled ? committedImageAt(cluster, name, path) : null;
        const isExact = isSettled && others.length === 0;
        downloads.set(location, { previous, hashedBefore: hashed.get(name) ?? 0, isExact });
      }
      if (mark === "download_done") {
        checkDownload(name, event);
        doneAt.set(location, now);
      }
      if (mark === "download_done" || mark === "download_aborted") downloads.delete(location);
    },
  };
}

function hashedBytesOf(call: FsCall): number {
  if (call.call === "digest_names") return sumBy(call.sizes, Number);
  return call.call === "digest_blocks" ? call.length : 0;
}
