/** Computes the wire size, including all headers, of the messages that the swarm model sends. */
import type { VPath } from "../../../kernel/core/model/ids.ts";
import type { PackedIndex } from "../../../kernel/core/index/packed.ts";
import { hashOfBlock, pathOf, locateBlock } from "../../../kernel/core/index/accessors.ts";
import { encodeFrame } from "../../../kernel/core/wire/messages/frame-codec.ts";
import type {
  BlockAvailability,
  Message,
  Request,
  RequestId,
} from "../../../kernel/core/wire/messages/message-types.ts";
import { FRAME_HEADER_BYTES } from "../../world/network/connections.ts";

const SAMPLE_REQUEST_ID = 10_000 as RequestId;

function wireSize(message: Message): number {
  return encodeFrame(message).length + FRAME_HEADER_BYTES;
}

/**
 * Caches request sizes by number of blocks. Key 0 is a `GetBlock` request, which identifies one block by file and hash.
 */
const requestSizes = new Map<number, number>();

export function blockRequestBytes(
  index: PackedIndex,
  path: VPath,
  blocks: readonly number[],
  isNumbered: boolean,
): number {
  const size = isNumbered ? blocks.length : 0;
  const cached = requestSizes.get(size);
  if (cached !== undefined) return cached;
  const { entry, offset } = locateBlock(index, blocks[0] ?? 0);
  const request: Request = isNumbered
    ? { type: "GetBlocks", image: index.image, path, blocks }
    : {
        type: "GetBlock",
        hash: hashOfBlock(index, blocks[0] ?? 0),
        hint: { path, file: `/${pathOf(index, entry)}`, offset },
      };
  const length = wireSize({ kind: "request", id: SAMPLE_REQUEST_ID, request });
  requestSizes.set(size, length);
  return length;
}

const NO_DATA = new Uint8Array(0);
const EMPTY_RESPONSE_BYTES = wireSize({
  kind: "response",
  id: SAMPLE_REQUEST_ID,
  response: { type: "GetBlocks", given: new Uint8Array(1), data: NO_DATA },
});

export function blockResponseBytes(data: number): number {
  return EMPTY_RESPONSE_BYTES + 4 + data;
}

const EMPTY_HAVE_BYTES = wireSize({
  kind: "notification",
  notification: { type: "Have", number: 1_000, have: { kind: "blocks", blocks: [] } },
});

export function haveMessageBytes(have: BlockAvailability): number {
  if (have.kind === "bits") return EMPTY_HAVE_BYTES + have.bits.length + 8;
  return EMPTY_HAVE_BYTES + (have.kind === "blocks" ? have.blocks.length * 3 : 0);
}
