/** Selects the implementation of the file-system port: the native one wherever it loads, and the portable one elsewhere. */
import { verifiedTableBytes } from "../../kernel/storage/io/verified-file-table.ts";
import { hasNativeBindings } from "../process/native-bindings.ts";
import type { createFileSystem, RealFileSystem } from "./port/file-system.ts";

/** Only servers record verified files, and they supply their own table of several megabytes. */
const UNUSED_TABLE_SLOTS = 256;

let selected: Promise<typeof createFileSystem> | null = null;

export async function selectFileSystem(
  ...[watchMemory, onRead, guard, verifiedMemory]: Parameters<typeof createFileSystem>
): Promise<RealFileSystem> {
  const create = await (selected ??= loadImplementation());
  const table = verifiedMemory ?? new ArrayBuffer(verifiedTableBytes(UNUSED_TABLE_SLOTS));
  return create(watchMemory, onRead, guard, table);
}

async function loadImplementation(): Promise<typeof createFileSystem> {
  if (await hasNativeBindings()) return (await import("./port/file-system.ts")).createFileSystem;
  const { createPortableFileSystem } = await import("./portable/file-system.ts");
  return (_, onRead) => createPortableFileSystem(onRead);
}
