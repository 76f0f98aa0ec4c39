/**
 * Checks that identical blocks of an image are downloaded once.
 *
 * Within one step, a server must not request the same bytes for two positions in an image, or twice on one connection.
 * It may request one position from several peers, to find out whether any of them has a missing block.
 */
import { toHex } from "../../../../kernel/core/base/text.ts";
import { expectedBlocksOf } from "./expected-blocks.ts";
import { type DecodedFrame, cborFieldOf, type DecodedCbor } from "./frame-decoder.ts";
import type { UploadLedger } from "../upload-ledger.ts";
import { Violation } from "../violation.ts";

export type SentFrame = { readonly conn: number; readonly frame: DecodedFrame };

/** A requested block: `content` identifies its bytes, and `position` is its position in the image. */
type RequestedBlock = { readonly content: string | Uint8Array; readonly position: string | number };
type BlockRequests = { readonly position: RequestedBlock["position"]; readonly conns: Set<number> };

/**
 * Fails if a server requests identical blocks more than once in one step. `intern` maps equal byte arrays to the same
 * object.
 */
export function checkDuplicateBlockRequests(
  host: string,
  frames: readonly SentFrame[],
  ledger: UploadLedger,
  intern: (bytes: Uint8Array) => Uint8Array,
): void {
  const requested = new Map<string, Map<RequestedBlock["content"], BlockRequests>>();
  for (const { conn, frame } of frames) {
    const { kind, type, body } = frame;
    if (kind !== "request") continue;
    const [path, blocks] =
      type === "GetBlock" ? parseGetBlock(body) : type === "GetBlocks" ? parseGetBlocks(body) : ["", []];
    const before = requested.get(path) ?? new Map<RequestedBlock["content"], BlockRequests>();
    requested.set(path, before);
    for (const { content, position } of blocks) {
      const requests = before.get(content) ?? { position, conns: new Set() };
      if (requests.position !== position || requests.conns.has(conn))
        throw new Violation("sent_twice", `${host} requested the same block of ${path} twice`);
      requests.conns.add(conn);
      before.set(content, requests);
    }
  }

  function parseGetBlocks(body: DecodedCbor): readonly [string, readonly RequestedBlock[]] {
    const [image, path, numbers] = ["image", "path", "blocks"].map((name) => cborFieldOf(body, name));
    if (!(image instanceof Uint8Array) || !(numbers instanceof Uint8Array) || typeof path !== "string")
      return ["", []];
    const [upload] = ledger.uploadsOf(path, toHex(image));
    if (upload === undefined) return ["", []];
    const all = expectedBlocksOf(upload.content);
    const view = new DataView(numbers.buffer, numbers.byteOffset, numbers.length);
    const positions = Array.from({ length: numbers.length / 4 }, (_, at) => view.getUint32(4 * at));
    const blocks = positions.flatMap((position) => {
      const block = all[position];
      return block === undefined ? [] : [{ content: intern(block), position }];
    });
    return [`${path} ${toHex(image)}`, blocks];
  }
}

function parseGetBlock(body: DecodedCbor): readonly [string, readonly RequestedBlock[]] {
  const hint = cborFieldOf(body, "hint");
  const hash = cborFieldOf(body, "hash");
  if (!Array.isArray(hint) || !(hash instanceof Uint8Array)) return ["", []];
  const [path, ...position] = hint as readonly DecodedCbor[];
  return typeof path === "string"
    ? [path, [{ content: toHex(hash), position: JSON.stringify(position) }]]
    : ["", []];
}
