/** Copies chosen blocks of a deployed version from the servers to local files. */
import { open } from "node:fs/promises";
import type { VPath } from "../../../kernel/core/model/ids.ts";
import type { PackedIndex } from "../../../kernel/core/index/packed.ts";
import { ErrnoError } from "../../process/io/os-error.ts";
import { NO_TRUST } from "../trust/trusted-keys.ts";
import type { UploadSettings } from "../settings.ts";
import { blockLimitOf } from "../../../kernel/core/index/block-size.ts";

const CONCURRENT_BLOCKS_MAX = 64;

export type PreviousVersion = {
  readonly path: VPath;
  readonly index: PackedIndex;
  /** The serialised form of the index. */
  readonly text: Uint8Array;
  readonly entryPoints: readonly string[];
};
/** Writes the given blocks of the previous version, in order, to a new file. */
export type BlockCopier = (file: string | Buffer, blocks: readonly number[]) => Promise<void>;

export type CopyOptions = Pick<UploadSettings, "access" | "features" | "deadlineMs">;

/**
 * Opens the previous version and lets `use` copy blocks from it. Returns false if the servers do not supply them, and
 * rejects on a local file error.
 */
export async function copyFromVersion(
  { path, index, text, entryPoints }: PreviousVersion,
  { access, features, deadlineMs }: CopyOptions,
  use: (copy: BlockCopier) => Promise<void>,
): Promise<boolean> {
  const { openVersion } = await import("./open-version.ts");
  const from = { access, features, entryPoints, deadlineMs, version: index.image };
  const opened = await openVersion(path, from, NO_TRUST, { text });
  if (!opened.ok) return false;
  const version = opened.value;
  const batchSize = blockLimitOf(index, CONCURRENT_BLOCKS_MAX);
  try {
    await use(async (file, blocks) => {
      const output = await open(file, "w");
      try {
        for (let at = 0; at < blocks.length; at += batchSize) {
          const batch = blocks.slice(at, at + batchSize);
          const all = await Promise.all(batch.map(async (block) => version.read(block, 1, block + 1)));
          for (const [nth, [bytes]] of all.entries())
            if (bytes !== undefined)
              await output.write(bytes, 0, bytes.length, (at + nth) * index.blockBytes);
        }
      } finally {
        await output.close();
      }
    });
    return true;
  } catch (error) {
    if (error instanceof ErrnoError) return false;
    throw error;
  } finally {
    version.close();
  }
}
