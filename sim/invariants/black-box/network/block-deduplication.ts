/**
 * Checks that identical blocks of an image are downloaded once.
 *
 * Within one step, a server must not request the same bytes for two positions in an image, or twice on one connection.
 * It may request one position from several peers, to find out whether any of them has a missing block.
 */
import { expectedBlocksOf, requestedImageOf } from "./expected-blocks.ts";
import { cborFieldOf, type DecodedCbor, blockNumbersOf, hexFieldOf } from "../../frame-decoder.ts";
import type { UploadLedger } from "../upload-ledger.ts";
import { Violation } from "../../violation.ts";
import type { ConnectionFrame } from "../../dispatch.ts";
import { getOrCreate } from "../../tables.ts";

/** A requested block: `content` identifies its bytes, and `position` is its position in the image. */
type RequestedBlock = { readonly content: string | Uint8Array; readonly position: string | number };
type BlockRequests = { readonly position: RequestedBlock["position"]; readonly conns: Set<number> };

/**
 * Fails if a server requests identical blocks more than once in one step. `intern` maps equal byte arrays to the same
 * object.
 */
export function checkDuplicateBlockRequests(
  host: string,
  frames: readonly ConnectionFrame[],
  ledger: UploadLedger,
  intern: (bytes: Uint8Array) => Uint8Array,
): void {
  const requested = new Map<string, Map<RequestedBlock["content"], BlockRequests>>();
  for (const { conn, kind, type, body } of frames) {
    if (kind !== "request") continue;
    const [path, blocks] =
      type === "GetBlock" ? parseGetBlock(body) : type === "GetBlocks" ? parseGetBlocks(body) : ["", []];
    const before = getOrCreate(requested, path, () => new Map());
    for (const { content, position } of blocks) {
      const requests = getOrCreate(before, content, () => ({ position, conns: new Set<number>() }));
      if (requests.position !== position || requests.conns.has(conn))
        throw new Violation("sent_twice", `${host} requested the same block of ${path} twice`);
      requests.conns.add(conn);
    }
  }

  function parseGetBlocks(body: DecodedCbor): readonly [string, readonly RequestedBlock[]] {
    const { path, image, content = null } = requestedImageOf(ledger, body) ?? {};
    const all = content === null ? [] : expectedBlocksOf(content);
    const blocks = blockNumbersOf(body).flatMap((position) => {
      const block = all[position];
      return block === undefined ? [] : [{ content: intern(block), position }];
    });
    return [`${path} ${image}`, blocks];
  }
}

function parseGetBlock(body: DecodedCbor): readonly [string, readonly RequestedBlock[]] {
  const [hint, hash] = [cborFieldOf(body, "hint"), hexFieldOf(body, "hash")];
  if (!Array.isArray(hint) || hash === null) return ["", []];
  const [path, ...position] = hint as readonly DecodedCbor[];
  return typeof path === "string"
    ? [path, [{ content: hash, position: JSON.stringify(position) }]]
    : ["", []];
}
