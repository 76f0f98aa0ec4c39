/** Selects the implementation of the file-system port: the native one wherever it loads, and the portable one elsewhere. */
import { hasNativeBindings } from "../process/native-bindings.ts";
import type { createFileSystem, RealFileSystem } from "./port/file-system.ts";

export async function selectFileSystem(
  ...[watchMemory, onRead, guard, verifiedMemory]: Parameters<typeof createFileSystem>
): Promise<RealFileSystem> {
  return (await hasNativeBindings())
    ? (await import("./port/file-system.ts")).createFileSystem(watchMemory, onRead, guard, verifiedMemory)
    : (await import("./portable/file-system.ts")).createPortableFileSystem(onRead);
}
