/** Measures the files that an image retains from other builds, because a user cannot see them in the source of a build that does not fit. */
import type { ByteString } from "../../../core/base/text.ts";
import { sum } from "../../../core/base/iterables.ts";
import { findFile, sizeOf } from "../../../core/index/accessors.ts";
import type { IndexBody } from "../../../core/index/builder.ts";
import { readManifest } from "../../../core/index/retain-manifest.ts";

export type RetainedSpace = {
  readonly bytes: number;
  readonly count: number;
  readonly largest: readonly { readonly path: ByteString; readonly bytes: number }[];
};

const NAMED_FILES_MAX = 3;

/** Returns null if `--drop-retained` would remove nothing. The first step also retains the assets of `build`, which would stay. */
export function measureRetainedFiles(image: IndexBody, build: IndexBody): RetainedSpace | null {
  const files = [...(readManifest(image)?.files.keys() ?? [])].flatMap((path) => {
    const entry = findFile(image, path);
    return entry < 0 || findFile(build, path) >= 0 ? [] : { path, bytes: sizeOf(image, entry) };
  });
  if (files.length === 0) return null;
  const largest = files.toSorted((a, b) => b.bytes - a.bytes).slice(0, NAMED_FILES_MAX);
  return { bytes: sum(files, ({ bytes }) => bytes), count: files.length, largest };
}
