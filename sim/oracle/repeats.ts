/**
 * Checks that identical blocks of an image are downloaded once.
 *
 * Within one step, a server must not request the same bytes for two positions in an image, or twice on one connection.
 * It may request one position from several peers, to find out whether any of them has a missing block.
 */
import { toHex } from "../../kernel/text.ts";
import { blocksOf } from "./blocks.ts";
import { type Frame, memberOf, type Plain } from "./frames.ts";
import type { Ledger } from "./ledger.ts";
import { Violation } from "./violation.ts";

export type SentFrame = { readonly conn: number; readonly frame: Frame };

/** `content` identifies the bytes, and `position` their position in the image. */
type RequestedBlock = { readonly content: string | Uint8Array; readonly position: string | number };
type Requests = { readonly position: RequestedBlock["position"]; readonly conns: Set<number> };

/** @param shared  interns a byte array, so that equal contents are the same object */
export function judgeRepeats(
  host: string,
  frames: readonly SentFrame[],
  ledger: Ledger,
  shared: (bytes: Uint8Array) => Uint8Array,
): void {
  const asked = new Map<string, Map<RequestedBlock["content"], Requests>>();
  for (const { conn, frame } of frames) {
    const { kind, type, body } = frame;
    if (kind !== "request") continue;
    const [path, blocks] = type === "GetBlock" ? one(body) : type === "GetBlocks" ? many(body) : ["", []];
    const before = asked.get(path) ?? new Map<RequestedBlock["content"], Requests>();
    asked.set(path, before);
    for (const { content, position: place } of blocks) {
      const requests = before.get(content) ?? { position: place, conns: new Set() };
      if (requests.position !== place || requests.conns.has(conn))
        throw new Violation("sent_twice", `${host} requested the same block of ${path} twice`);
      requests.conns.add(conn);
      before.set(content, requests);
    }
  }

  function many(body: Plain): readonly [string, readonly RequestedBlock[]] {
    const [image, path, numbers] = ["image", "path", "blocks"].map((name) => memberOf(body, name));
    if (!(image instanceof Uint8Array) || !(numbers instanceof Uint8Array) || typeof path !== "string")
      return ["", []];
    const [upload] = ledger.uploadsOf(path, toHex(image));
    if (upload === undefined) return ["", []];
    const all = blocksOf(upload.content);
    const view = new DataView(numbers.buffer, numbers.byteOffset, numbers.length);
    const places = Array.from({ length: numbers.length / 4 }, (_, at) => view.getUint32(4 * at));
    const blocks = places.flatMap((place) => {
      const block = all[place];
      return block === undefined ? [] : [{ content: shared(block), position: place }];
    });
    return [`${path} ${toHex(image)}`, blocks];
  }
}

function one(body: Plain): readonly [string, readonly RequestedBlock[]] {
  const hint = memberOf(body, "hint");
  const hash = memberOf(body, "hash");
  if (!Array.isArray(hint) || !(hash instanceof Uint8Array)) return ["", []];
  const [path, ...place] = hint as readonly Plain[];
  return typeof path === "string"
    ? [path, [{ content: toHex(hash), position: JSON.stringify(place) }]]
    : ["", []];
}
