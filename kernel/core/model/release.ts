/**
 * Releases. With `retain`, one build is live as several images, which differ only in the files that they retain from
 * other builds. Those images form a release, which has one entry in the history and runs the `after` hook once.
 */
import type { ImageId } from "./ids.ts";

/** The release of an image that has a manifest. Each server computes it from the index, so a client cannot misstate it. */
export type Release = {
  /** The image ID of the build's own files. */
  readonly id: ImageId;
  /** True if the signer took the build from the servers, and is therefore not its author. */
  readonly isDerived: boolean;
};

/** An image without a manifest is its own release. */
export function releaseIdOf({
  image,
  release,
}: {
  readonly image: ImageId;
  readonly release?: Release;
}): ImageId {
  return release?.id ?? image;
}
