/**
 * Checks the retained versions on an idle server's disk: each is complete and stored once, and their number is within
 * the configured limit.
 */
import { versionOf } from "../../../../kernel/reconciliation/version.ts";
import { decodeUploadRecord } from "../../../../kernel/storage/database/state-files.ts";
import { retainedRecordFile, stageName } from "../../../../kernel/storage/io/on-disk-names.ts";
import { type VPath, nameOf } from "../../../../kernel/core/model/ids.ts";
import { byteString } from "../../../../kernel/core/base/text.ts";
import type { UploadLedger } from "../upload-ledger.ts";
import {
  describeTreeDifference,
  type CheckedServer,
  type PublishedTreeChecker,
  hiddenTreePath,
} from "../storage/published-trees.ts";
import { Violation } from "../../violation.ts";
import { DB_ROOT } from "../../../world/network/addresses.ts";

/** Returns true if the server's database records the image as a retained version of the path. */
export function hasRetainedVersion(
  { disk, key }: CheckedServer,
  path: string,
  { image, limit }: { readonly image: string; readonly limit: number },
): boolean {
  const retained = [...disk.tree(DB_ROOT)].flatMap(([file, entry]) => {
    if (!file.startsWith(`history/${key}/`) || entry.kind !== "file") return [];
    const record = decodeUploadRecord(entry.bytes);
    const name = `/${retainedRecordFile(path as VPath, record?.stage ?? "")}`;
    return record !== null && file.endsWith(name) ? (versionOf(record.state) ?? []) : [];
  });
  // Only the newest `limit` retained versions count. Older ones are about to be deleted, and are no longer served.
  const newest = retained.toSorted((a, b) => b.timestamp - a.timestamp).slice(0, limit);
  return newest.some((each) => each.image === image);
}

/** Checks the retained versions and returns the names of their trees. Any other hidden tree is a leftover. */
export function checkRetainedTrees(
  server: CheckedServer,
  ledger: UploadLedger,
  trees: PublishedTreeChecker,
  limit: number,
): ReadonlySet<string> {
  const { host, disk, key, root } = server;
  const names = new Set<string>();
  const images = new Map<string, string[]>();
  const rolledBack = new Set<string>();
  for (const [file, entry] of disk.tree(DB_ROOT)) {
    if (!file.startsWith(`history/${key}/`) || entry.kind !== "file") continue;
    const record = decodeUploadRecord(entry.bytes);
    const stage = record?.stage ?? "";
    const path = ledger
      .pathsBelow(key)
      .find((each) => file.endsWith(`/${retainedRecordFile(each as VPath, stage)}`));
    if (record === null || path === undefined)
      throw new Violation("version_lost", `${host} has ${file}, which is not a valid version record`);
    const { image } = record.state;
    const subtree = disk.subtree(root, hiddenTreePath(server, path, stage));
    const [upload] = ledger.uploadsOf(path, image);
    // A server verifies a retained tree only when it restores it, so a fault may have corrupted the tree.
    // A backup that predates the commit has the next version's stage under the same name.
    const why =
      subtree === null
        ? "its tree is missing"
        : upload === undefined
          ? "it was never uploaded"
          : trees.hasLost(host, path)
            ? null
            : describeTreeDifference(subtree, upload.content, () => trees.isDamaged(host));
    if (why !== null)
      throw new Violation("version_lost", `${host} retains ${image.slice(0, 8)} of ${path}, but ${why}`);
    names.add(stageName(nameOf(path as VPath), stage));
    images.set(path, [...(images.get(path) ?? []), image]);
    if (byteString(entry.bytes).includes("taken_back")) rolledBack.add(path);
  }
  for (const [path, all] of images) {
    // The most recently rolled-back version may be retained in addition to the limit.
    if (all.length > limit + (rolledBack.has(path) ? 1 : 0))
      throw new Violation(
        "version_lost",
        `${host} retains ${all.length} versions of ${path}, but the limit is ${limit}`,
      );
    if (ledger.imagesOf(trees.shownAt(host, path).ids).some((image) => all.includes(image)))
      throw new Violation("version_lost", `${host} retains the current version of ${path} as an old one`);
    if (new Set(all).size < all.length)
      throw new Violation("version_lost", `${host} retains a version of ${path} twice`);
  }
  return names;
}
