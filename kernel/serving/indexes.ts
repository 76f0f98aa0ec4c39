/**
 * Serves an image's index in one of three forms: the full text, a delta against an index that the requester has, or
 * only its ID.
 */
import { getEntry } from "../catalog/catalog.ts";
import { rareAt } from "../catalog/rare.ts";
import { type ConnId, type ImageId, levelOf } from "../ids.ts";
import { disk, type NodeState } from "../node/state.ts";
import { hostListFor } from "./hosts.ts";
import { speaks } from "../rpc/links.ts";
import { isInDoubt } from "../scrub/state.ts";
import type { DiskResult } from "../storage/request.ts";
import { answer, answerError } from "./answers.ts";
import type { Asker, BulkRequest, IndexQuestion } from "./state.ts";
import { isOwing } from "../hooks/owed.ts";
import { takesBytes } from "../peers/dialect.ts";

const FOOTER_BYTES = 65;

/**
 * Strips the section checksums from an index request before it is queued, if they must not be kept. They use memory
 * while queued, so an unlisted host may have them in only one request per connection. A requester without the
 * `index-differences` feature gets the full text.
 */
export function mayWait(node: NodeState, conn: ConnId, who: string, request: BulkRequest): BulkRequest {
  if (request.type !== "GetIndex" && request.type !== "GetIndexAt") return request;
  const isSpoken = speaks(node.connections, conn, "index-differences");
  if (isSpoken && (who !== "stranger" || node.connections.conns.get(conn)?.incomingRequests === 1)) return request;
  if (request.type === "GetIndex") return { type: request.type, image: request.image, hint: request.hint };
  return {
    type: request.type,
    path: request.path,
    ...(isSpoken && request.idOnly === true ? { idOnly: true } : {}),
  };
}

export function serveIndex(node: NodeState, asker: Asker, question: IndexQuestion): void {
  if (question.type === "GetIndex") {
    const { image, sums } = question;
    const waiting = { kind: "serve_index", requester: asker, image, query: question } as const;
    const text = arrivingIndex(node, image);
    // Read the index as text first. `indexRead` falls back to raw bytes if the requester supports them.
    if (text === null) return read(node, waiting, true);
    if (sums === undefined) return answer(node, asker, { type: "GetIndex", data: text });
    return disk(node, waiting, { kind: "cut_index", text, sums });
  }
  const { path } = question;
  // Return an error while the tree is missing. An index would claim that the image is here, and null that the path is
  // empty.
  if (rareAt(node.catalog.sparse, path).isMissing) return answerError(node, asker, "image not on the disk");
  const committed = levelOf(path) > 0 ? getEntry(node.catalog, path).committed : null;
  if (committed !== null)
    return read(node, { kind: "serve_index", requester: asker, image: committed.image, query: question }, false);
  const hosts = hostListFor(node, asker.conn, path, { withAddresses: false });
  answer(node, asker, { type: "GetIndexAt", data: null, ...hosts });
}

type Reading = {
  readonly kind: "serve_index";
  readonly requester: Asker;
  readonly image: ImageId;
  readonly query: IndexQuestion;
};

function read(node: NodeState, waiting: Reading, isTextOnly: boolean): void {
  const {
    image,
    query: { sums },
  } = waiting;
  const more = {
    ...(isTextOnly ? ({ textOnly: true } as const) : {}),
    ...(sums === undefined ? {} : { sums }),
  };
  disk(node, waiting, { kind: "read_index", image, ...more });
}

export function indexRead(node: NodeState, waiting: Reading, result: DiskResult): void {
  const { requester: asker, image, query: question } = waiting;
  if (!result.ok && result.code === "index_not_text" && takesBytes(node, asker.conn))
    return read(node, waiting, false);
  const value = result.ok ? result.value : null;
  const data = value?.kind === "bytes" || value?.kind === "difference" ? value.bytes : null;
  const form = value?.kind === "difference" ? ({ isDifference: true } as const) : {};
  if (question.type === "GetIndex") {
    if (data === null) return answerError(node, asker, "index not found");
    return answer(node, asker, { type: "GetIndex", data, ...form });
  }
  const hosts = hostListFor(node, asker.conn, question.path, { withAddresses: false });
  const isUnready = isOwing(node, question.path, image) || isInDoubt(node.scrub, question.path);
  const owing = isUnready ? ({ isOwing: true } as const) : {};
  // The last line of an index is its ID, and a delta ends with the same line.
  const told = question.idOnly === true ? { data: data?.subarray(-FOOTER_BYTES) ?? null } : { data, ...form };
  answer(node, asker, { type: "GetIndexAt", ...hosts, ...told, ...owing });
}

/** Returns the in-memory index text of an image that is being downloaded, since it may not be on the disk yet. */
function arrivingIndex({ downloads: { running, early } }: NodeState, image: ImageId): Uint8Array | null {
  for (const { pending: promised, index, text } of [...running.values(), ...early.values()])
    if (promised.image === image && index !== null && text !== null) return text;
  return null;
}
