/**
 * A disk may return any error from any call. A storage routine may then fail or recover, but it must never violate an
 * assertion.
 *
 * @module-tag full
 */
import { expect, test } from "vitest";
import { codeOfErrno } from "../../../../adapters/disk/linux/errno.ts";
import { errnoName } from "../../../../adapters/process/io/os-error.ts";
import { type FsCall, type FsCode, FsFailure } from "../../../../kernel/storage/io/syscall-types.ts";
import type { DiskRequest } from "../../../../kernel/storage/disk-requests.ts";
import type { DiskResult } from "../../../../kernel/storage/disk-results.ts";
import {
  adoptRequest,
  locationAt,
  uploadTree,
  recoverRequest,
  uploadRequestsOf,
  runDiskRequest,
  sealTree,
  createSimWorld,
  withCallObserver,
  type StorageWorld,
} from "./storage-fixtures.ts";

const CODES = new Set(Array.from({ length: 134 }, (_, errno) => codeOfErrno(errnoName(errno))));

/**
 * Replaces a version as the client and server do, deletes the old tree, and restarts. A failed request aborts only the
 * upload.
 */
function replaceAndRestart(perform: (world: StorageWorld, request: DiskRequest) => DiskResult): void {
  const world = createSimWorld("ordered");
  const old = uploadTree(world, { same: "1", "dir/changed": "2" });
  const sealed = sealTree(world, { same: "1", "dir/changed": "3", link: { to: "same" } });
  const attempt = (request: DiskRequest): DiskResult => perform(world, request);
  const [place, root, tree] = [locationAt(world), world.roots.source, sealed.index];
  attempt({ kind: "walk", root });
  attempt({ kind: "digest_files", root, tree, from: 0, to: tree.entryCount });
  const sources = [{ path: place.path, image: old.index.image }];
  const requests = uploadRequestsOf(world, { sealed, stage: "s2", mode: "replace", sources });
  for (let next = requests.next(); next.done !== true;) {
    const result = attempt(next.value);
    if (!result.ok) break;
    next = requests.next(result);
  }
  attempt({ kind: "delete_old", place, stage: "s2" });
  world.restart();
  attempt(recoverRequest());
  attempt(adoptRequest(world));
}

function resultOf(world: StorageWorld, request: DiskRequest, before: (call: FsCall) => void): DiskResult {
  try {
    return runDiskRequest(withCallObserver(world, before), request);
  } catch (error) {
    if (!(error instanceof FsFailure)) throw error;
    return { ok: false, code: error.code, detail: error.message };
  }
}

test("no storage routine violates an assertion, whichever error code any of its file-system calls returns", () => {
  const pairs = new Set<string>();
  replaceAndRestart((world, request) =>
    resultOf(world, request, ({ call }) => pairs.add(`${request.kind} ${call}`)),
  );
  expect(pairs).toContain("write_block write");
  for (const pair of pairs) {
    const codes = [...CODES];
    /**
     * Repeats a request with the next error code for as long as it makes the targeted call, which avoids building a new
     * disk for each code.
     */
    const perform = (world: StorageWorld, request: DiskRequest): DiskResult => {
      let code: FsCode | undefined;
      const result = resultOf(world, request, ({ call }) => {
        if (`${request.kind} ${call}` === pair) code ??= codes.pop();
        if (`${request.kind} ${call}` === pair && code !== undefined)
          throw new FsFailure(code, call, "injected");
      });
      return code === undefined ? result : perform(world, request);
    };
    while (codes.length > 0) expect(() => replaceAndRestart(perform), pair).not.toThrow();
  }
});
