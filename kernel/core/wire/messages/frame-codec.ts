/**
 * Encodes RPC messages as frames, and decodes frames into messages.
 *
 * An invalid frame is rejected with a reason code. If its request ID is readable, the error includes it, so that we can
 * still respond to an invalid request, or fail our own request whose response is invalid.
 */
import { unreachable } from "../../base/assert.ts";
import { parseVPath, type ImageId, type VPath } from "../../model/ids.ts";
import { fromHex } from "../../base/text.ts";
import type { CanaryPlan } from "../../model/canary-plan.ts";
import { cborOfCanaryPlan, readCanaryPlan } from "../canary-plan.ts";
import {
  type Cbor,
  decodeCbor,
  encodeCbor,
  encodeCborEndingIn,
  encodeCborEndingInMap,
  cborMap,
} from "../cbor/codec.ts";
import { readDataEncoding, withDataEncoding } from "../compression.ts";
import type { CborError } from "../cbor/validator.ts";
import { cborOfHostDetails, cborOfHosts, readHostDetails } from "./host-details.ts";
import { BLOCKS_MAX, ENTRIES_MAX as INDEX_ENTRIES_MAX } from "../../index/limits.ts";
import { BLOCK_BYTES, WEAK_CHECKSUM_BYTES, MTIME_BYTES } from "../../index/packed.ts";
import { SECTION_SUMS_BYTES_MAX } from "../../index/format/delta.ts";
import {
  CBOR_ITEMS_MAX,
  ENTRIES_MAX,
  REQUEST_ITEMS_MAX,
  CHECKSUMS_PER_RESPONSE,
  MTIMES_PER_RESPONSE,
} from "../limits.ts";
import type {
  CanaryPlansByName,
  Message,
  Request,
  RequestId,
  Response,
  ResponseMessage,
  Upload,
} from "./message-types.ts";
import { cborOfNotification, readNotification } from "./notification-codec.ts";
import { listingRequestIdOf, readStreamedListing } from "./streaming-listing.ts";
import {
  type CborFields,
  bytesOfBlockNumbers,
  cborOfSignatures,
  readBlockHash,
  readBlockNumbers,
  readData,
  readDigest,
  readHosts,
  readImageId,
  readCborFields,
  readPath,
  readSignedState,
  readText,
  readUnsigned,
  readUpload,
  truncateText,
} from "../cbor/decoders.ts";
import {
  CHANGE_OPTIONS,
  OUTCOME_REQUEST,
  OUTCOME_RESPONSE,
  RESERVATION_STATUS,
  VOTE_REQUEST,
  VOTE_RESPONSE,
  VOTERS_REQUEST,
  VOTERS_RESPONSE,
} from "../vote-codec.ts";
import { nullable } from "../cbor/schema.ts";
import type { Listing } from "../signed-state.ts";
import { encodeListingCached } from "../files/state-file.ts";
import { decodeRanges, encodeRanges, isPieceSize } from "../../delta/ranges.ts";

export type FrameError =
  | CborError
  | "unknown_message"
  | "bad_path" // the path is not normalised, so other servers could not verify its signature
  | "bad_field"
  | "too_many_entries"
  | "too_many_signatures";

/**
 * Identifies the request that an invalid frame belongs to: either an incoming request, or the response to one of ours.
 */
export type FrameRequestRef = { readonly kind: "request" | "response"; readonly id: RequestId };

export type DecodedFrame =
  | { readonly ok: true; readonly message: Message }
  | {
      readonly ok: false;
      readonly code: FrameError;
      readonly detail: string;
      readonly about: FrameRequestRef | null;
    };

const NOTIFICATION = 0;
const REQUEST = 1;
const RESPONSE = 2;

/** Returns true if the frame is a response. This lets callers drop unsolicited responses without decoding them. */
export function isResponse(bytes: Uint8Array): boolean {
  return bytes[1] === RESPONSE; // the message kind follows the one-byte array header
}

export function decodeFrame(bytes: Uint8Array): DecodedFrame {
  const streamed = readStreamedListing(bytes);
  const decoded = decodeMessage(streamed?.head ?? bytes);
  if (streamed === null || !decoded.ok || decoded.message.kind !== "response") return decoded;
  const { id, response } = decoded.message;
  if (response.type !== "GetBaseDir") return decoded;
  return {
    ok: true,
    message: { kind: "response", id, response: { ...response, listing: streamed.listing } },
  };
}

function decodeMessage(bytes: Uint8Array): DecodedFrame {
  const decoded = decodeCbor(bytes, "refuse", isResponse(bytes) ? CBOR_ITEMS_MAX : REQUEST_ITEMS_MAX);
  if (!decoded.ok) {
    const id = listingRequestIdOf(bytes);
    const about: FrameRequestRef | null = id === null ? null : { kind: "response", id };
    return { ok: false, code: decoded.code, detail: decoded.detail, about };
  }
  const frame = decoded.value;
  if (!Array.isArray(frame)) return unknownMessage("not an array");
  const [kind, type] = frame as readonly unknown[];
  if (typeof type !== "string") return unknownMessage("no type");
  if (kind === NOTIFICATION && frame.length === 3) {
    const fields = readCborFields(frame[2]);
    const notification = fields === null ? "bad_field" : readNotification(type, fields);
    return typeof notification === "string"
      ? { ok: false, code: notification, detail: truncateText(type), about: null }
      : { ok: true, message: { kind: "notification", notification } };
  }
  const id = readUnsigned(frame[2]);
  if (id === null || frame.length !== 4) return unknownMessage(truncateText(type));
  if (kind === REQUEST) {
    const fields = readCborFields(frame[3]);
    const request = fields === null ? "bad_field" : readRequest(type, fields);
    return typeof request === "string"
      ? { ok: false, code: request, detail: truncateText(type), about: { kind: "request", id } }
      : { ok: true, message: { kind: "request", id, request } };
  }
  if (kind !== RESPONSE) return unknownMessage(truncateText(type));
  const response = readResponse(type, frame[3]);
  const about = { kind: "response", id } as const;
  if (typeof response === "string") return { ok: false, code: response, detail: truncateText(type), about };
  const encoding = readDataEncoding(response, frame[3]);
  if (encoding === undefined) return { ok: false, code: "bad_field", detail: truncateText(type), about };
  return { ok: true, message: encoding === null ? { ...about, response } : { ...about, response, encoding } };
}

function unknownMessage(detail: string): DecodedFrame {
  return { ok: false, code: "unknown_message", detail, about: null };
}

function readRequest(type: string, fields: CborFields): Request | FrameError {
  switch (type) {
    case "AppendDir": {
      const upload = readUploadWithPlan(fields);
      return typeof upload === "string" ? upload : { type, ...upload };
    }
    case "ReplaceDir": {
      const upload = readUploadWithPlan(fields);
      if (typeof upload === "string") return upload;
      const oldImage = readOptional(fields, "old_image", readImageId);
      const change = nullable(CHANGE_OPTIONS).decode(fields.get("change"));
      if (oldImage === undefined || change === undefined) return "bad_field";
      return { type, oldImage, ...upload, ...(change === null ? {} : { change }) };
    }
    case "Vote":
      return withType(type, VOTE_REQUEST.decode(fields));
    case "Voters":
      return withType(type, VOTERS_REQUEST.decode(fields));
    case "Outcome":
      return withType(type, OUTCOME_REQUEST.decode(fields));
    case "GetIndex": {
      const image = readImageId(fields.get("id"));
      const limit = readUnsigned(fields.get("limit"));
      if (image === null) return "bad_field";
      // Tolerate an invalid `hint` (a virtual path), because ciruela 0.6.12 always sends this field but never reads it.
      return {
        type,
        image,
        hint: readPath(fields.get("hint")),
        ...readSums(fields),
        ...(limit === null ? {} : { limit }),
      };
    }
    case "GetIndexAt": {
      const path = readPath(fields.get("path"));
      const idOnly = fields.get("id_only") === true ? ({ idOnly: true } as const) : {};
      return path === null ? "bad_path" : { type, path, ...readSums(fields), ...idOnly };
    }
    case "GetBaseDir": {
      const path = readPath(fields.get("path"));
      if (path === null) return "bad_path";
      const [name, newest] = [readText(fields.get("name")), readUnsigned(fields.get("newest"))];
      if (name !== null) return { type, path, part: { name } };
      return newest === null ? { type, path } : { type, path, part: { newest } };
    }
    case "GetBlock": {
      const hash = readBlockHash(fields.get("hash"));
      if (hash === null) return "bad_field";
      const hint = fields.get("hint") ?? null;
      if (hint === null) return { type, hash, hint };
      if (!Array.isArray(hint) || hint.length !== 3) return "bad_field";
      const path = readPath(hint[0]);
      const file = readText(hint[1]);
      const offset = readUnsigned(hint[2]);
      if (path === null) return "bad_path";
      return file === null || offset === null ? "bad_field" : { type, hash, hint: { path, file, offset } };
    }
    case "GetBlocks": {
      const blocks = readBlockNumbers(fields.get("blocks"));
      return withImageAndPath(fields, blocks === null ? null : { type, blocks });
    }
    case "GetSums": {
      const block = readUnsigned(fields.get("block"));
      return withImageAndPath(fields, block === null || block >= BLOCKS_MAX ? null : { type, block });
    }
    case "GetAnchors":
    case "GetPieceSums":
    case "GetPieces": {
      const encoded = readData(fields.get("ranges"));
      const ranges = encoded === null ? null : decodeRanges(encoded);
      if (type === "GetPieces") return withImageAndPath(fields, ranges && { type, ranges });
      const size = readUnsigned(fields.get("size"));
      const isValid = ranges !== null && size !== null && isPieceSize(size);
      return withImageAndPath(fields, isValid ? { type, ranges, size } : null);
    }
    case "GetRecipes": {
      const encoded = readData(fields.get("ranges"));
      const blocks = encoded && decodeRanges(encoded)?.map(({ block }) => block);
      const base = readImageId(fields.get("base"));
      return withImageAndPath(fields, blocks && base !== null ? { type, base, blocks } : null);
    }
    case "GetTimes": {
      const from = readUnsigned(fields.get("from"));
      return withImageAndPath(fields, from === null || from >= INDEX_ENTRIES_MAX ? null : { type, from });
    }
    default:
      return "unknown_message";
  }
}

/**
 * Reads the optional section checksums for a delta, ignoring invalid ones. Copies them so that a parked request does
 * not pin its frame.
 */
function readSums(fields: CborFields): { readonly sums?: Uint8Array } {
  const sums = readData(fields.get("sums"));
  return sums === null || sums.length > SECTION_SUMS_BYTES_MAX ? {} : { sums: Uint8Array.from(sums) };
}

function readIsDifference(fields: CborFields): { readonly isDifference?: true } {
  return fields.get("difference") === true ? { isDifference: true } : {};
}

/** Decodes an upload request together with its optional canary plan. */
function readUploadWithPlan(fields: CborFields): Upload | FrameError {
  const upload = readUpload(fields, "image");
  const canary = readCanaryPlan(fields.get("canary"));
  if (typeof upload === "string") return upload;
  if (canary === undefined) return "bad_field";
  return canary === null ? upload : { ...upload, canary };
}

/** Completes a request for a part of an image. `rest` holds its other fields, or is null if one is malformed. */
function withImageAndPath<const Rest extends object>(
  fields: CborFields,
  rest: Rest | null,
): ({ image: ImageId; path: VPath } & Rest) | FrameError {
  const image = readImageId(fields.get("image"));
  const path = readPath(fields.get("path"));
  if (path === null) return "bad_path";
  return image === null || rest === null ? "bad_field" : { image, path, ...rest };
}

function withType<Type extends string, Fields>(
  type: Type,
  fields: Fields | undefined,
): ({ type: Type } & Fields) | "bad_field" {
  return fields === undefined ? "bad_field" : { type, ...fields };
}

/** Reads an optional field. Returns null if it is absent or null, and undefined if it is malformed. */
function readOptional<T>(
  fields: CborFields,
  name: string,
  read: (value: unknown) => T | null,
): T | null | undefined {
  const value = fields.get(name) ?? null;
  return value === null ? null : (read(value) ?? undefined);
}

function readResponse(type: string, body: unknown): Response | FrameError {
  if (type === "Error") {
    return typeof body === "string" ? { type, text: truncateText(body) } : "bad_field";
  }
  const fields = readCborFields(body);
  if (fields === null) return "bad_field";
  switch (type) {
    case "AppendDir":
    case "ReplaceDir": {
      const accepted = fields.get("accepted");
      const reason = readOptional(fields, "reject_reason", readText);
      const hosts = readHosts(fields.get("hosts"));
      if (typeof accepted !== "boolean" || hosts === null || reason === undefined) return "bad_field";
      const details = readHostDetails(fields.get("details"));
      const vote = nullable(RESERVATION_STATUS).decode(fields.get("vote"));
      if (vote === undefined) return "bad_field";
      const optionals = { ...details, ...(vote === null ? {} : { vote }) };
      return { type, accepted, reason: reason === null ? null : truncateText(reason), hosts, ...optionals };
    }
    case "Vote":
      return withType(type, VOTE_RESPONSE.decode(fields));
    case "Voters":
      return withType(type, VOTERS_RESPONSE.decode(fields));
    case "Outcome": {
      const outcome = OUTCOME_RESPONSE.decode(fields);
      return outcome === undefined ? "bad_field" : { type, outcome };
    }
    case "GetIndex": {
      const data = readData(fields.get("data"));
      return data === null ? "bad_field" : { type, data, ...readIsDifference(fields) };
    }
    case "GetAnchors":
    case "GetPieceSums":
    case "GetPieces":
    case "GetRecipes":
    case "GetBlock": {
      const data = readData(fields.get("data"));
      return data === null ? "bad_field" : { type, data };
    }
    case "GetBlocks": {
      const given = readData(fields.get("given"));
      const data = readData(fields.get("data"));
      return given === null || data === null ? "bad_field" : { type, given, data };
    }
    case "GetSums": {
      const data = readOptional(fields, "data", readData);
      const isComing = fields.get("coming");
      if (data === undefined || typeof isComing !== "boolean") return "bad_field";
      return data !== null && data.length > CHECKSUMS_PER_RESPONSE * WEAK_CHECKSUM_BYTES
        ? "bad_field"
        : { type, data, isComing };
    }
    case "GetTimes": {
      const data = readOptional(fields, "data", readData);
      if (data === undefined) return "bad_field";
      return data !== null && data.length > MTIMES_PER_RESPONSE * MTIME_BYTES ? "bad_field" : { type, data };
    }
    case "GetIndexAt": {
      const data = readOptional(fields, "data", readData);
      const hosts = readHosts(fields.get("hosts"));
      if (hosts === null || data === undefined) return "bad_field";
      const pendingFlag = fields.get("owing") === true ? ({ isOwing: true } as const) : {};
      const details = readHostDetails(fields.get("details"));
      return { type, data, hosts, ...details, ...pendingFlag, ...readIsDifference(fields) };
    }
    case "GetBaseDir": {
      const configHash = readDigest(fields.get("config_hash"));
      const keepListHash = readDigest(fields.get("keep_list_hash"));
      const listing = readListing(fields.get("dirs"));
      const canaries = readCanaries(fields.get("canaries"));
      if (configHash === null || keepListHash === null || canaries === null) return "bad_field";
      if (typeof listing === "string") return listing;
      return {
        type,
        configHash,
        keepListHash,
        listing,
        ...(canaries === undefined ? {} : { canaries }),
      };
    }
    default:
      return "unknown_message";
  }
}

/** Decodes the canary plans of a listing. Returns undefined if the server sent none, and null if one is malformed. */
function readCanaries(value: unknown): CanaryPlansByName | undefined | null {
  if (value === undefined) return undefined;
  const canaries = new Map<string, CanaryPlan>();
  for (const [name, each] of readCborFields(value) ?? []) {
    const plan = readCanaryPlan(each);
    if (typeof name !== "string" || !plan) return null;
    canaries.set(name, plan);
  }
  return canaries;
}

/**
 * Decodes a listing. One invalid entry rejects the whole listing, because its digest would not match without that
 * entry.
 */
function readListing(value: unknown): Listing | FrameError {
  const fields = readCborFields(value);
  if (fields === null) return "bad_field";
  if (fields.size > ENTRIES_MAX) return "too_many_entries";
  const listing: (readonly [string, NonNullable<ReturnType<typeof readSignedState>>])[] = [];
  for (const [name, each] of fields) {
    const state = readSignedState(each);
    if (typeof name !== "string" || state === null) return "bad_field";
    if (name.includes("/") || parseVPath(`/${name}`) === null) return "bad_path";
    listing.push([name, state]);
  }
  return listing;
}

export function encodeFrame(message: Message): Uint8Array<ArrayBuffer> {
  switch (message.kind) {
    case "request":
      return encodeCbor([REQUEST, message.request.type, message.id, cborOfRequest(message.request)]);
    case "response":
      return encodeResponse(message);
    case "notification":
      return encodeCbor([NOTIFICATION, message.notification.type, cborOfNotification(message.notification)]);
    default:
      return unreachable(message);
  }
}

function encodeResponse({ id, response, encoding }: ResponseMessage): Uint8Array<ArrayBuffer> {
  const frame: Cbor = [RESPONSE, response.type, id, withDataEncoding(cborOfResponse(response), encoding)];
  if (response.type === "GetBaseDir")
    return encodeCborEndingInMap(frame, encodeListingCached(response.listing));
  return isBulk(response) ? encodeCborEndingIn(frame, response.data) : encodeCbor(frame);
}

function isBulk(response: Response): response is Extract<Response, { readonly data: Uint8Array }> {
  return response.type === "GetBlock" || response.type === "GetBlocks" || response.type === "GetIndex";
}

function cborOfRequest(request: Request): Cbor {
  switch (request.type) {
    case "AppendDir":
      return cborMap({
        path: request.path,
        image: fromHex(request.image),
        timestamp: request.timestamp,
        signatures: cborOfSignatures(request.signatures),
        canary: request.canary && cborOfCanaryPlan(request.canary),
      });
    case "ReplaceDir":
      return cborMap({
        path: request.path,
        image: fromHex(request.image),
        old_image: request.oldImage === null ? null : fromHex(request.oldImage),
        timestamp: request.timestamp,
        signatures: cborOfSignatures(request.signatures),
        canary: request.canary && cborOfCanaryPlan(request.canary),
        change: request.change && CHANGE_OPTIONS.encode(request.change),
      });
    case "Vote":
      return VOTE_REQUEST.encode(request);
    case "Voters":
      return VOTERS_REQUEST.encode(request);
    case "Outcome":
      return OUTCOME_REQUEST.encode(request);
    case "GetIndex":
      return cborMap({
        id: fromHex(request.image),
        hint: request.hint,
        sums: request.sums,
        limit: request.limit,
      });
    case "GetIndexAt":
      return cborMap({ path: request.path, sums: request.sums, id_only: request.idOnly });
    case "GetBaseDir":
      return cborMap({ path: request.path, ...request.part });
    case "GetBlock": {
      const { hint } = request;
      return cborMap({
        hash: fromHex(request.hash),
        hint: hint === null ? null : [hint.path, hint.file, hint.offset],
      });
    }
    case "GetBlocks":
      return cborMap({
        image: fromHex(request.image),
        path: request.path,
        blocks: bytesOfBlockNumbers(request.blocks),
      });
    case "GetSums":
      return cborMap({ image: fromHex(request.image), path: request.path, block: request.block });
    case "GetAnchors":
    case "GetPieceSums":
    case "GetPieces":
      return cborMap({
        image: fromHex(request.image),
        path: request.path,
        ranges: encodeRanges(request.ranges),
        size: request.type === "GetPieces" ? undefined : request.size,
      });
    case "GetRecipes":
      return cborMap({
        image: fromHex(request.image),
        path: request.path,
        base: fromHex(request.base),
        ranges: encodeRanges(request.blocks.map((block) => ({ block, start: 0, end: BLOCK_BYTES }))),
      });
    case "GetTimes":
      return cborMap({ image: fromHex(request.image), path: request.path, from: request.from });
    default:
      return unreachable(request);
  }
}

function cborOfResponse(response: Response): Cbor {
  switch (response.type) {
    case "AppendDir":
    case "ReplaceDir":
      return cborMap({
        accepted: response.accepted,
        reject_reason: response.reason,
        hosts: cborOfHosts(response.hosts),
        details: cborOfHostDetails(response.details),
        vote: response.vote && RESERVATION_STATUS.encode(response.vote),
      });
    case "Vote":
      return VOTE_RESPONSE.encode(response);
    case "Voters":
      return VOTERS_RESPONSE.encode(response);
    case "Outcome":
      return OUTCOME_RESPONSE.encode(response.outcome);
    case "GetIndex":
      return cborMap({ difference: response.isDifference, data: NO_BYTES });
    case "GetBlock":
      return cborMap({ data: NO_BYTES }); // placeholder; `encodeResponse` appends the real bytes
    case "GetBlocks":
      return cborMap({ given: response.given, data: NO_BYTES });
    case "GetSums":
      return cborMap({ coming: response.isComing, data: response.data });
    case "GetAnchors":
    case "GetPieceSums":
    case "GetPieces":
    case "GetRecipes":
    case "GetTimes":
      return cborMap({ data: response.data });
    case "GetIndexAt":
      return cborMap({
        data: response.data,
        hosts: cborOfHosts(response.hosts),
        details: cborOfHostDetails(response.details),
        owing: response.isOwing,
        difference: response.isDifference,
      });
    case "GetBaseDir":
      return cborMap({
        config_hash: fromHex(response.configHash),
        keep_list_hash: fromHex(response.keepListHash),
        canaries:
          response.canaries &&
          new Map(Array.from(response.canaries, ([name, plan]) => [name, cborOfCanaryPlan(plan)])),
        dirs: new Map(), // placeholder; `encodeResponse` appends the encoded listing
      });
    case "Error":
      return response.text;
    default:
      return unreachable(response);
  }
}

const NO_BYTES = new Uint8Array();
