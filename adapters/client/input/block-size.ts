/** Parses and formats the block size of `--block-size`, a target's `block-size` and the library's `blockSize`. */
import { BLOCK_SIZES } from "../../../kernel/core/index/block-size.ts";

export const BLOCK_SIZE_SYNTAX = "32KiB, 1MiB or auto";

/** A size in bytes, or the smallest with which the version fits. */
export type BlockSize = number | "auto";

const KIB = 1_024;

/** Accepts the usual spellings of the two sizes, such as `1M`, `1 MiB` and `1048576`. */
export function parseBlockSize(text: string): BlockSize | null {
  const lower = text.trim().toLowerCase();
  const [, digits, unit] = /^(\d{1,7}) ?(?:([km])i?)?b?$/.exec(lower) ?? [];
  const bytes = Number(digits) * (unit === "m" ? KIB * KIB : unit === "k" ? KIB : 1);
  return lower === "auto" ? lower : (BLOCK_SIZES.find((each) => each === bytes) ?? null);
}

export function formatBlockSize(bytes: number): string {
  return bytes < KIB * KIB ? `${bytes / KIB}KiB` : `${bytes / KIB / KIB}MiB`;
}

/** Returns the size that a scan must use, or undefined if the scan chooses it. */
export function prescribedBytesOf(size: BlockSize | null | undefined): number | undefined {
  return typeof size === "number" ? size : undefined;
}
