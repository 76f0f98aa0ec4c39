/**
 * A server without the `large-blocks` feature never receives such an index, and is never offered a version whose client has
 * stated its block size. A client that only signs an image again does not know that size.
 */
import { cborFieldOf, hexFieldOf } from "../frame-decoder.ts";
import type { InvariantFactory } from "../invariant.ts";
import { Violation } from "../violation.ts";
import { hasTrueMessages } from "./preconditions.ts";
import { SMALL_BLOCK_BYTES } from "../../model/facts.ts";
import { type Model } from "../../model/model.ts";
import type { ClientSpec } from "../../runner/protocols/protocol-interface.ts";

/** A client refuses an upload only if it has large blocks, and the feature was missing on a server. */
export function mayRefuseLargeBlocks(model: Model, { upload, part }: ClientSpec): boolean {
  // A partial upload keeps the block size of the version that it changes.
  const isLarge = part === null ? upload.hasLargeBlocks === true : part.tree.blockBytes > SMALL_BLOCK_BYTES;
  const isMissingFeature = (host: string): boolean =>
    model.configsSince(host, 0).some(({ features }) => !features.includes("large-blocks"));
  return isLarge && ([...model.servers.keys()].some(isMissingFeature) || !hasTrueMessages(model));
}

export const withheldLargeBlocks: InvariantFactory = ({ model }) => {
  const isUnsupported = (host: string, image: string): boolean =>
    model.hasLargeBlocks(image) &&
    model.servers.has(host) &&
    model.configsSince(host, 0).every(({ features }) => !features.includes("large-blocks"));

  return {
    onStep({ name }, { received, finished }) {
      if (model.blockSizes.size === 0 || !hasTrueMessages(model)) return;
      const value = finished?.result.ok === true ? finished.result.value : null;
      if (
        value?.kind === "index" &&
        isUnsupported(name, value.index.image) &&
        !model.isImpaired(name, "disk_replaced")
      )
        throw new Violation("not_offered", `${name} has received an index with large blocks`);
      if (received?.type !== "Follow") return;
      const path = cborFieldOf(received.body, "path");
      if (typeof path === "string") check(name, path, hexFieldOf(received.body, "id") ?? "");
    },
    onLog({ name }, { mark, path, image }) {
      if (mark === "download_started" && hasTrueMessages(model) && !model.isImpaired(name, "disk_replaced"))
        check(name, path, image);
    },
  };

  function check(host: string, path: string, image: string): void {
    if (
      isUnsupported(host, image) &&
      !model.signaturesOf(path, image).some((each) => each.isAutomatic || !each.hasFiles)
    )
      throw new Violation(
        "not_offered",
        `${host} was offered ${model.describe(path, image)}, which has large blocks`,
      );
  }
};
