/** Injects the faults of `upload cache-fault=` into a client's digest cache. None of them may affect the upload. */
import { unreachable } from "../../../kernel/core/base/assert.ts";
import { type Prng, randomBelow } from "../../../kernel/core/base/prng.ts";
import { runRoutine } from "../../../kernel/storage/io/interpreter.ts";
import type { FileName, FsCall, FsCode, StorageRoutine } from "../../../kernel/storage/io/syscall-types.ts";
import * as calls from "../../../kernel/storage/io/syscalls.ts";
import type { UploadVerb } from "../../scenarios/script/script.ts";
import type { FaultHook, SimDisk } from "../../world/disk/disk.ts";
import { DB_ROOT } from "../../world/network/addresses.ts";

export const SCAN_CACHE_FILE = "source.digests" as FileName;
/** Reading and replacing the cache takes fewer disk calls than this, not counting the eviction of other caches. */
const CACHE_CALLS_MAX = 30;

/** Damages the cache file that an earlier upload left, or returns a hook that fails the client's calls on it. */
export function injectCacheFault(
  disk: SimDisk,
  fault: NonNullable<UploadVerb["cacheFault"]>,
  stream: Prng,
): FaultHook | null {
  const below = (limit: number): number => randomBelow(stream, limit);
  switch (fault) {
    case "flip":
      disk.damage(DB_ROOT, 0, below, "rot", SCAN_CACHE_FILE);
      return null;
    case "torn":
      runRoutine(disk, calls.orElse(undefined, tearCacheFile(below)));
      return null;
    case "errors": {
      let left = below(CACHE_CALLS_MAX);
      return (call: FsCall): FsCode | null => {
        const handle = "handle" in call ? call.handle : "dir" in call ? call.dir : null;
        const isInCache = handle !== null && call.call !== "close" && disk.rootOf(handle) === DB_ROOT;
        return isInCache && left-- <= 0 ? "io" : null;
      };
    }
    default:
      return unreachable(fault);
  }
}

/** Truncates the file, and sometimes pads it with zeros again, as a power cut does to a file that was never synced. */
function* tearCacheFile(below: (limit: number) => number): StorageRoutine<void> {
  yield* calls.using(calls.openForWrite(yield* calls.root(DB_ROOT), SCAN_CACHE_FILE), function* (file) {
    const { size } = yield* calls.stat(file);
    yield* calls.truncate(file, below(size + 1));
    if (below(2) === 0) yield* calls.truncate(file, size);
  });
}
