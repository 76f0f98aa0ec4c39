/**
 * Handles requests from clients and peers: checks permissions, passes uploads to admission, and queues requests for
 * indexes, blocks and listings behind flow control and the upload bandwidth limit.
 */
import { canariesIn } from "../canary/plans.ts";
import { unreachable } from "../assert.ts";
import { getEntry } from "../catalog/catalog.ts";
import { directoryAt } from "../config.ts";
import { type ConnId, levelOf } from "../ids.ts";
import { TIME_BYTES } from "../index/packed.ts";
import { isPeersHost } from "../gossip/view.ts";
import { cachedIndex } from "../index/cache.ts";
import { keptAt } from "../history/state.ts";
import { cachedListing, partOfListing } from "../catalog/listings.ts";
import { receive } from "../publish/publish.ts";
import type { Upload } from "../publish/state.ts";
import { watchPath } from "../receipts/watchers.ts";
import { listedNames } from "../retention/state.ts";
import { begin, INDEX_CREDIT_BYTES_MAX, next, stuck } from "../rpc/credit.ts";
import { answerBytesMax, beginAnswer, proofOf, send, speaks } from "../rpc/links.ts";
import { beginBytes, roomIn } from "../rpc/pace.ts";
import { CREDIT_UNIT_BYTES, TIMES_ENTRIES } from "../wire/limits.ts";
import { BUSY, type Request, type Response, TOO_MANY_REQUESTS } from "../wire/message.ts";
import { digestOfKeepList } from "../wire/state-file.ts";
import { answer, answerError } from "./answers.ts";
import { serveBlocks } from "./blocks.ts";
import { mayWait, serveIndex } from "./indexes.ts";
import { serveSums } from "./sums.ts";
import { serveTimes } from "./times.ts";
import type { Asker, BulkRequest, Parked } from "./state.ts";
import { type NodeState, trace } from "../node/state.ts";
import { MAY_NOT_READ, type Proof } from "../security.ts";
import { mayRead, mayUploadTo, seesAll } from "../trust/reading.ts";

export function request(node: NodeState, conn: ConnId, id: number, message: Request): void {
  const asker: Asker = { conn, request: id, credit: 0 };
  if (!beginAnswer(node.connections, conn)) {
    const response: Response = { type: "Error", text: TOO_MANY_REQUESTS };
    send(node.connections, conn, { kind: "response", id, response }, node.effects);
    return;
  }
  if (node.runtime.phase !== "running") return answerError(node, asker, "not_running");
  if (!isAllowed(node, conn, message)) return refuse(node, asker, message);
  switch (message.type) {
    case "AppendDir":
    case "ReplaceDir": {
      if (!watchPath(node.receipts, conn, message, node.config.limits))
        return answerError(node, asker, "too_many_watches");
      const { path, image, timestamp, signatures, canary } = message;
      const upload: Upload = {
        origin: {
          kind: "client",
          conn,
          request: id,
          oldImage: message.type === "ReplaceDir" ? message.oldImage : null,
        },
        path,
        mode: message.type === "AppendDir" ? "append" : "replace",
        version: { timestamp, image, signatures },
        ...(canary === undefined ? {} : { canary }),
      };
      return receive(node, upload);
    }
    case "GetSums":
      return serveSums(node, asker, message);
    case "GetIndex":
    case "GetIndexAt":
    case "GetBlock":
    case "GetBlocks":
    case "GetTimes":
    case "GetBaseDir": {
      const credit = creditFor(message, answerBytesMax(node.connections, conn));
      const who = whoAsks(node, conn);
      const question: Parked = {
        requester: { ...asker, credit },
        request: mayWait(node, conn, who, message),
        at: node.now.mono,
      };
      const isHeld = message.type !== "GetBaseDir" && !mayUpload(node);
      const ask = { bytes: credit, imageBytes: sizeFor(node, message), isHeld };
      const begun = begin(node.serving.credit, conn, who, question, ask);
      if (begun === "now") serve(node, question);
      if (begun === "never") answerError(node, asker, TOO_MANY_REQUESTS);
      return;
    }
    default:
      return unreachable(message);
  }
}

/**
 * Returns true if the connection is authorised for the request. In a closed cluster, reads and uploads each need
 * permission.
 */
function isAllowed(node: NodeState, conn: ConnId, message: Request): boolean {
  const proof = proofOf(node.connections, conn);
  switch (message.type) {
    case "AppendDir":
    case "ReplaceDir":
      return mayUploadTo(node, proof, message.path);
    case "GetIndexAt":
    case "GetBaseDir":
    case "GetBlocks":
    case "GetTimes":
      return mayRead(node, proof, message.path);
    case "GetBlock":
      return message.hint === null || mayRead(node, proof, message.hint.path);
    case "GetIndex":
      return seesAll(node, proof) || isReadable(node, proof, message);
    case "GetSums":
      return seesAll(node, proof); // only servers request checksums
    default:
      return unreachable(message);
  }
}

/**
 * Returns true if a client may read the index: it must belong to the live or a retained version of a path that the
 * client may read.
 */
function isReadable(
  node: NodeState,
  proof: Proof | null,
  { image, hint }: Extract<Request, { type: "GetIndex" }>,
): boolean {
  if (hint === null || levelOf(hint) < 1 || !mayRead(node, proof, hint)) return false;
  const isPresent = getEntry(node.catalog, hint).committed?.image === image;
  return isPresent || keptAt(node.history, hint).some(({ version }) => version.image === image);
}

/** Rejects an unauthorised request without revealing anything about the directory or its servers. */
function refuse(node: NodeState, asker: Asker, message: Request): void {
  if (message.type !== "AppendDir" && message.type !== "ReplaceDir")
    return answerError(node, asker, MAY_NOT_READ);
  const { type, path, image } = message;
  const [reason, detail] = [
    "signature_mismatch",
    "the client has not authenticated with a key that is allowed to deploy to this path",
  ];
  const client = node.connections.conns.get(asker.conn)?.address;
  trace(node, "upload_refused", { path, image, reason, detail, ...(client === undefined ? {} : { client }) });
  answer(node, asker, { type, accepted: false, reason, hosts: new Map() });
}

/** Returns the flow-control credit, in bytes, to reserve for a response whose size is not yet known. */
function creditFor(message: BulkRequest, blocksBytesMax: number): number {
  if (message.type === "GetIndex" || message.type === "GetIndexAt") return INDEX_CREDIT_BYTES_MAX;
  if (message.type === "GetTimes") return TIMES_ENTRIES * TIME_BYTES;
  if (message.type !== "GetBlocks") return CREDIT_UNIT_BYTES;
  return Math.min(message.blocks.length * CREDIT_UNIT_BYTES, blocksBytesMax);
}

/**
 * Returns the image size by which a request is prioritised. Listings and indexes count as 0, since downloads start with
 * them.
 */
function sizeFor(node: NodeState, message: BulkRequest): number {
  if (message.type !== "GetBlock" && message.type !== "GetBlocks") return 0;
  const path = message.type === "GetBlocks" ? message.path : message.hint?.path;
  if (path === undefined || levelOf(path) < 1) return Infinity;
  const download = node.downloads.running.get(path);
  const image = message.type === "GetBlocks" ? message.image : (download?.pending.image ?? null);
  const fetched = download?.pending.image === image ? download?.index : null;
  const there = image ?? getEntry(node.catalog, path).committed?.image;
  const index = fetched ?? (there === undefined ? null : cachedIndex(node.serving.indexes, there));
  return index?.totalBytes ?? Infinity;
}

function whoAsks(node: NodeState, conn: ConnId): "stranger" | "peer" | "follower" {
  const address = node.connections.conns.get(conn)?.address;
  if (address === undefined || !isPeersHost(node.gossip.view, address)) return "stranger";
  return speaks(node.connections, conn, "follow") ? "follower" : "peer";
}

/** Closes connections that send requests but do not read the responses. Called once per gossip round. */
export function endStuck(node: NodeState): void {
  for (const conn of stuck(node.serving.credit, node.now.mono)) node.effects.push({ kind: "close", conn });
}

/** Serves queued requests as far as flow-control credit and the upload bandwidth limit allow. */
export function serveParked(node: NodeState): void {
  const { serving } = node;
  const { credit } = serving;
  serving.isThrottled = false;
  if (credit.waiting.size === 0) return;
  while (mayUpload(node)) {
    const question = next(credit);
    if (question === null) return;
    serve(node, question);
  }
  serving.isThrottled = true;
}

function mayUpload({ serving, config, now }: NodeState): boolean {
  return roomIn(serving.pace, config.settings.uploadRate, now.mono) > 0;
}

/**
 * Returns true if a block request has been queued behind the bandwidth limit for too long. The requester tries another
 * server after `requestMs`, so a late response would only take bandwidth from responses that are still wanted.
 */
function isTooLate(node: NodeState, { requester: asker, request: { type }, at }: Parked): boolean {
  if (node.config.settings.uploadRate === null || (type !== "GetBlock" && type !== "GetBlocks")) return false;
  return node.now.mono - at > node.config.limits.requestMs / 2 && speaks(node.connections, asker.conn, "follow");
}

function serve(node: NodeState, question: Parked): void {
  const { requester: asker, request: message } = question;
  beginBytes(node.serving.pace, asker.credit);
  // Check again, because the user's permission may have been revoked while the request was queued.
  if (!isAllowed(node, asker.conn, message)) return answerError(node, asker, MAY_NOT_READ);
  if (isTooLate(node, question)) return answerError(node, asker, BUSY);
  switch (message.type) {
    case "GetIndex":
    case "GetIndexAt":
      return serveIndex(node, asker, message);
    case "GetBlock":
    case "GetBlocks":
      return serveBlocks(node, asker, message);
    case "GetTimes":
      return serveTimes(node, asker, message);
    case "GetBaseDir": {
      const directory = directoryAt(node.config, message.path);
      if (directory === undefined) return answerError(node, asker, "No such config");
      const listing =
        message.part === undefined
          ? cachedListing(node.serving.listings, node.catalog, message.path)
          : partOfListing(node.catalog, message.path, message.part);
      const { configHash } = directory;
      const keepListHash = digestOfKeepList(listedNames(node.retention, message.path));
      const canaries = speaks(node.connections, asker.conn, "canary") ? canariesIn(node, message.path) : null;
      const plans = canaries === null ? {} : { canaries }; // an empty map means that all releases have finished
      return answer(node, asker, { type: "GetBaseDir", configHash, keepListHash, listing, ...plans });
    }
    default:
      return unreachable(message);
  }
}
