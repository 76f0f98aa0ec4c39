/** Computes the wire size, including all headers, of the messages that the swarm model sends. */
import type { VPath } from "../../kernel/ids.ts";
import type { PackedIndex } from "../../kernel/index/packed.ts";
import { hashOfBlock, pathOf, placeOfBlock } from "../../kernel/index/view.ts";
import { encodeFrame } from "../../kernel/wire/frame.ts";
import type { Have, Message, Request, RequestId } from "../../kernel/wire/message.ts";
import { FRAME_HEADER_BYTES } from "../network/links.ts";

const ID = 10_000 as RequestId;

function lengthOf(message: Message): number {
  return encodeFrame(message).length + FRAME_HEADER_BYTES;
}

/**
 * Caches request sizes by number of blocks. Key 0 is a `GetBlock` request, which identifies one block by file and hash.
 */
const requests = new Map<number, number>();

export function bytesOfRequest(
  index: PackedIndex,
  path: VPath,
  blocks: readonly number[],
  isNumbered: boolean,
): number {
  const size = isNumbered ? blocks.length : 0;
  const known = requests.get(size);
  if (known !== undefined) return known;
  const { entry, offset } = placeOfBlock(index, blocks[0] ?? 0);
  const request: Request = isNumbered
    ? { type: "GetBlocks", image: index.image, path, blocks }
    : {
        type: "GetBlock",
        hash: hashOfBlock(index, blocks[0] ?? 0),
        hint: { path, file: `/${pathOf(index, entry)}`, offset },
      };
  const length = lengthOf({ kind: "request", id: ID, request });
  requests.set(size, length);
  return length;
}

const NO_DATA = new Uint8Array(0);
const ANSWER = lengthOf({
  kind: "response",
  id: ID,
  response: { type: "GetBlocks", given: new Uint8Array(1), data: NO_DATA },
});

export function bytesOfAnswer(data: number): number {
  return ANSWER + 4 + data;
}

const HAVE = lengthOf({
  kind: "notification",
  notification: { type: "Have", number: 1_000, have: { kind: "blocks", blocks: [] } },
});

export function bytesOfHave(have: Have): number {
  if (have.kind === "bits") return HAVE + have.bits.length + 8;
  return HAVE + (have.kind === "blocks" ? have.blocks.length * 3 : 0);
}
