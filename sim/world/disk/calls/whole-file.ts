/** A helper that reads a small file completely, for example protocols and tests. */
import {
  type FileName,
  FsFailure,
  type Handle,
  type StorageRoutine,
} from "../../../../kernel/storage/io/syscall-types.ts";
import { openFile, read, stat, using } from "../../../../kernel/storage/io/syscalls.ts";

/** Reads a whole file. Fails with `io`, without reading, if the file is larger than `bytesMax`. */
export function* readWhole(dir: Handle, name: FileName, bytesMax: number): StorageRoutine<Uint8Array> {
  return yield* using(openFile(dir, name), (file) => readAll(file, bytesMax));
}

function* readAll(file: Handle, bytesMax: number): StorageRoutine<Uint8Array> {
  const { kind, size } = yield* stat(file);
  if (kind !== "file" || size > bytesMax)
    throw new FsFailure("io", "read", `not a file of at most ${bytesMax} bytes`);
  return yield* read(file, 0, size);
}
