/**
 * All RPC messages: requests, responses and notifications. Each is declared once, and `cbor/schema.ts` derives its type,
 * its encoder and its decoder.
 *
 * IDs are hex strings, times are numbers, and data fields are views of the received frame. `test/support/vectors/wire.json` has
 * encoded examples of the messages of ciruela 0.6.12, and `docs/dev/protocol.md` describes our additions.
 */
import { decodeRanges, encodeRanges, isPieceSize } from "../../delta/ranges.ts";
import { SECTION_SUMS_BYTES_MAX } from "../../index/format/delta.ts";
import { BLOCKS_MAX, ENTRIES_MAX as INDEX_ENTRIES_MAX } from "../../index/limits.ts";
import { BLOCK_BYTES, MTIME_BYTES, WEAK_CHECKSUM_BYTES } from "../../index/packed.ts";
import type { CanaryPlan } from "../../model/canary-plan.ts";
import { CANARY_PLAN } from "../canary-plan.ts";
import { cborMap } from "../cbor/codec.ts";
import {
  advisory,
  type Codec,
  convert,
  type Decoded,
  inline,
  keyed,
  listOf,
  Malformed,
  mapOf,
  messages,
  nullable,
  optional,
  orElse,
  orNull,
  refine,
  reportedLast,
  type Struct,
  struct,
  tuple,
  where,
  withDefault,
} from "../cbor/schema.ts";
import {
  blockHash,
  blockNumbers,
  data,
  dataUpTo,
  digest,
  flag,
  image,
  machine,
  marker,
  path as anyPath,
  shortText,
  signature,
  text,
  truncateText,
  unsigned,
} from "../cbor/value-codecs.ts";
import { HOOK_REPORT } from "../hook-report.ts";
import {
  BUCKETS_PER_REQUEST_MAX,
  CHECKSUMS_PER_RESPONSE,
  DETAIL_LENGTH_MAX,
  ENTRIES_MAX,
  MTIMES_PER_RESPONSE,
  PARTS_MAX,
  PUSHED_INDEX_BYTES_MAX,
  RECORDS_PER_MESSAGE_MAX,
  SIGNATURES_MAX,
  PUSHED_BLOCK_BYTES_MAX,
  RECIPIENTS_MAX,
  LISTING_ENTRIES_MAX,
} from "../limits.ts";
import { ATTACHED_RECORD, RECORD_DIGEST, SIGNED_PAYLOADS } from "../record-codec.ts";
import { LISTING } from "../signed-state.ts";
import { EPOCH_ANNOUNCEMENT, VOTERS_REQUEST, VOTERS_RESPONSE } from "./membership-types.ts";
import {
  CHANGE_OPTIONS,
  OUTCOME_REQUEST,
  OUTCOME_RESPONSE,
  RESERVATION_NOTICE,
  RESERVATION_STATUS,
  VOTE_REQUEST,
  VOTE_RESPONSE,
  RECEIPT_COUNT,
} from "./vote-types.ts";
import { WATCH_REQUEST, WATCH_RESPONSE } from "./watch-types.ts";
import { ADDED_FILES } from "../added-files.ts";

/** Identifies a request. The requester chooses it, and it is unique per connection and direction. */
export type RequestId = number;

const PORT_MAX = 65_535;
const path = orElse(anyPath, new Malformed("bad_path"));

/**
 * Host names, by machine ID, of the servers that serve the requested path's directory. The responding server is not
 * included.
 */
const hosts = withDefault(mapOf(machine, shortText, "refuse", ENTRIES_MAX), new Map());
export type Hosts = Decoded<typeof hosts>;
/**
 * `hosts` only has the names from `peers.txt`. A name does not identify a server when several share it in DNS, and it
 * has no port, which a client behind a tunnel cannot infer.
 */
const hostDetails = struct({
  /** The machine ID of the responding server. */
  machine: keyed("machine_id", machine),
  /** The port that the responding server listens on, which is also the port for every name in `hosts`. */
  port: where(unsigned, (port) => port > 0 && port <= PORT_MAX),
  /**
   * The `IP:PORT` of each peer that serves the path, on any port. Empty for `GetIndexAt`, which clients may send to
   * every server.
   */
  addresses: hosts,
});
export type HostDetails = Decoded<typeof hostDetails>;
/** The peers listed in a response. Older releases do not send `details`, and it is not sent to ciruela 0.6.12. */
const HOST_LIST = { hosts, details: advisory(hostDetails) };
export type HostList = Struct<typeof HOST_LIST>;

const AUTHORISATION = {
  timestamp: unsigned,
  /** Ed25519 signatures of 64 bytes each, all over the same payload. */
  signatures: listOf(signature, SIGNATURES_MAX, new Malformed("too_many_signatures")),
  /** The plan of a canary release. Only sent to servers that support the `canary` feature. */
  canary: optional(CANARY_PLAN),
  /** Set if the sender knows that the index has large blocks. Only sent to servers that support `large-blocks`. */
  hasLargeBlocks: keyed("large_blocks", marker),
};
/** The record of the deployment. Only sent to servers that support `records`. */
const record = optional(ATTACHED_RECORD);
/** The records that support the versions in a message between servers. */
const records = advisory(SIGNED_PAYLOADS);
const UPLOAD = { path, image, ...AUTHORISATION, record };
export type Upload = Struct<typeof UPLOAD>;

/**
 * The location of a block: the image's virtual path, the file's absolute path within the image, and the byte offset.
 */
const blockHint = tuple({ path, file: text, offset: unsigned });
export type BlockHint = Decoded<typeof blockHint>;

/** The section checksums for an index delta. They are copied, so that a parked request does not pin its frame. */
const sums = advisory(refine(dataUpTo(SECTION_SUMS_BYTES_MAX), (value) => Uint8Array.from(value)));
const ranges = convert(data, decodeRanges, encodeRanges);
const wholeBlocks = convert(
  ranges,
  (all): readonly number[] => all.map(({ block }) => block),
  (blocks) => blocks.map((block) => ({ block, start: 0, end: BLOCK_BYTES })),
);
const PART_OF_IMAGE = { image: reportedLast(image), path };
const PIECES = { ...PART_OF_IMAGE, ranges, size: where(unsigned, isPieceSize) };

/**
 * Selects a partial listing: one named entry, or the `newest` most recently signed entries. Requires `short-listings`.
 */
export type ListingPart = { readonly name: string } | { readonly newest: number };
const byName = orNull(struct({ name: text }));
const byAge = struct({ newest: unsigned });
const listingPart: Codec<ListingPart> = {
  encode: cborMap,
  decode: (fields) => byName.decode(fields) ?? byAge.decode(fields),
};

export const REQUESTS = messages({
  AppendDir: UPLOAD,
  ReplaceDir: {
    path,
    image,
    oldImage: reportedLast(nullable(image)),
    ...AUTHORISATION,
    change: optional(CHANGE_OPTIONS),
    /** True if the timestamp is the start of the command, so that a cancellation issued since then supersedes it. */
    isDated: optional(flag),
    /** Otherwise, how long the command has been running. A rollback within that time supersedes it. */
    ageMs: optional(unsigned),
    /** Set if the image looks like server code, to request `isFirstInPlace`. Older releases ignore it. */
    isCode: keyed("code", marker),
    record,
  },
  /** Makes the server forget the uploads on this connection, as if it had closed. Requires the `reset` feature. */
  Reset: {},
  /** Submits a deletion or approvals. Requires the `records` feature. */
  PutRecords: { path, records: where(SIGNED_PAYLOADS, ({ length }) => length <= RECORDS_PER_MESSAGE_MAX) },
  /**
   * Requests the digest of each directory's log, of each bucket of one `directory`, or the records in some `buckets` of it.
   * Requires the `records` feature.
   */
  GetRecords: { directory: optional(text), buckets: optional(listOf(unsigned, BUCKETS_PER_REQUEST_MAX)) },
  /** The request of `ciruela voters`, which needs the `membership` feature. */
  Voters: VOTERS_REQUEST,
  /** The requests of the `votes` feature, from a server and from a client. */
  Vote: VOTE_REQUEST,
  Outcome: OUTCOME_REQUEST,
  /** Changes the set of watched paths, and waits for a change of one of them. Requires the `watch` feature. */
  Watch: WATCH_REQUEST,
  /**
   * Requests an index. With `index-differences`, `sums` requests a delta (`format/delta.ts`) and `idOnly` just the
   * footer.
   */
  GetIndex: {
    image: keyed("id", image),
    /** An invalid path is tolerated, because ciruela 0.6.12 always sends this field but never reads it. */
    hint: orNull(path),
    sums,
    /** With `block-deltas`: an uploader responds with `INDEX_OVER_LIMIT` instead of more bytes than this. */
    limit: advisory(unsigned),
  },
  GetIndexAt: { path, sums, idOnly: marker },
  GetBaseDir: { path, part: inline(advisory(listingPart)) },
  GetBlock: { hash: blockHash, hint: nullable(blockHint) },
  /**
   * Requests several blocks of an image by their numbers in its index. Requires the `many-blocks` feature. `wasCorrupt`
   * reports a wrong hash from this server, which then verifies the first of these blocks. Older releases ignore it.
   */
  GetBlocks: { ...PART_OF_IMAGE, blocks: blockNumbers, wasCorrupt: keyed("corrupt", marker) },
  /**
   * Requests weak checksums for up to `CHECKSUMS_PER_RESPONSE` blocks of one file, starting at `block`. Requires the
   * `moved-blocks` feature. The checksums are only hints: a matching block must still have the right hash.
   */
  GetSums: { ...PART_OF_IMAGE, block: where(unsigned, (block) => block < BLOCKS_MAX) },
  /**
   * Requests the modification times of up to `MTIMES_PER_RESPONSE` index entries of a version, starting at entry `from`.
   * Requires the `times` feature.
   */
  GetTimes: { ...PART_OF_IMAGE, from: where(unsigned, (from) => from < INDEX_ENTRIES_MAX) },
  /**
   * The requests of the `block-deltas` feature, for ranges of an image's blocks: an anchor or a checksum for each piece of
   * `size` bytes, or the bytes themselves.
   */
  GetAnchors: PIECES,
  GetPieceSums: PIECES,
  GetPieces: { ...PART_OF_IMAGE, ranges },
  /** Requests the recipes of whole blocks against the image `base`. Requires the `delta-recipes` feature. */
  GetRecipes: { ...PART_OF_IMAGE, base: image, blocks: keyed("ranges", wholeBlocks) },
});
export type Request = Decoded<typeof REQUESTS>;
export type DeltaRequest = Extract<Request, { type: "GetAnchors" | "GetPieceSums" | "GetPieces" }>;

/** Error texts for transient failures, after which the same request may succeed when it is retried. */
export const BUSY = "busy";
export const TOO_MANY_REQUESTS = "too_many_requests";
export const isTransientError = (text: string): boolean => text === BUSY || text === TOO_MANY_REQUESTS;

/**
 * Error texts for block requests. After `NO_SUCH_BLOCK`, retrying is pointless until the server has a different
 * version.
 */
export const BLOCK_NOT_FOUND = "block not found";
export const NO_SUCH_BLOCK = "block not found in any version";
/** Error text from a server that is restoring a path whose files another program has deleted. */
export const NOT_ON_DISK = "image not on the disk";
/**
 * Error text from a client that does not have the index. A client that never had a block responds with `NO_SUCH_BLOCK`.
 */
export const INDEX_NOT_FOUND = "IndexNotFound";
/** Error text for a side without the `large-blocks` feature that requests such an index. */
export const INDEX_HAS_LARGE_BLOCKS =
  "this version has blocks of 1 MiB, which need a newer release of Ciruela";
export const INDEX_OVER_LIMIT = "index over limit";

const UPLOAD_RESPONSE = {
  accepted: flag,
  reason: keyed("reject_reason", nullable(shortText)),
  ...HOST_LIST,
  /** The result of consulting the voters, if the request had `change` and got that far. */
  vote: optional(RESERVATION_STATUS),
  /** With `no_config`, marks a directory that the server will serve once it has scanned it. */
  isScanning: keyed("scanning", marker),
  /** For an append or a conditional change, the number of listed servers that the host list may omit. */
  unseenPeers: keyed("unseen_peers", optional(unsigned)),
  /** For a request with `isCode`, set if the path has no version yet and its base directory has no versions directory. */
  isFirstInPlace: keyed("first_in_place", marker),
  /** Set if the accepted version replaces one with the other block size. */
  changesBlockSize: keyed("block_size_changes", marker),
};
export type UploadResponse = Struct<typeof UPLOAD_RESPONSE>;

/** If set, `data` is a delta against the index whose checksums were in the request. */
const isDifference = keyed("difference", marker);

export type CanaryPlansByName = ReadonlyMap<string, CanaryPlan>;
const plansByName = optional(mapOf(text, CANARY_PLAN, "refuse"));
/** A value that is not a map lists no plans. */
const canaries: typeof plansByName = {
  encode: plansByName.encode,
  decode: (value) => (value === undefined || value instanceof Map ? plansByName.decode(value) : new Map()),
};

/** `frame-codec.ts` appends block data, indexes and listings without copying, so they must be the last field. */
export const RESPONSES = messages({
  AppendDir: UPLOAD_RESPONSE,
  ReplaceDir: UPLOAD_RESPONSE,
  Reset: {},
  /** `reason` is null once the records are durable. */
  PutRecords: { reason: keyed("reject_reason", nullable(shortText)) },
  GetRecords: { digests: mapOf(text, RECORD_DIGEST, "refuse"), records: SIGNED_PAYLOADS },
  Vote: VOTE_RESPONSE,
  Voters: VOTERS_RESPONSE,
  Watch: { report: inline(WATCH_RESPONSE) },
  Outcome: { outcome: inline(OUTCOME_RESPONSE) },
  GetIndex: { isDifference, data },
  GetIndexAt: {
    data: nullable(data),
    ...HOST_LIST,
    /**
     * Set while the version's `after` hook is pending, or while it is being verified or repaired. Older releases never
     * set it.
     */
    isOwing: keyed("owing", marker),
    isDifference,
  },
  GetBaseDir: {
    configHash: digest,
    keepListHash: digest,
    /**
     * The plans of the listed versions that are in a canary release, by name. Only sent to servers that support
     * `canary`.
     */
    canaries,
    /** The names of the listed versions that have large blocks, if any. Only sent with the `large-blocks` feature. */
    largeBlocks: keyed("large_blocks", advisory(listOf(text, LISTING_ENTRIES_MAX))),
    /** The digest of all logs of the server. It and `records` are only sent to servers that support `records`. */
    log: advisory(RECORD_DIGEST),
    records,
    listing: keyed("dirs", LISTING),
  },
  GetBlock: { data },
  /**
   * `given` is a bitmap over the requested blocks, least significant bit first. `data` concatenates the blocks whose
   * bit is set.
   */
  GetBlocks: { given: data, data },
  /**
   * `data` has an 8-byte checksum per block, or is null if unavailable. `isComing` means that they will be available
   * soon.
   */
  GetSums: {
    isComing: keyed("coming", flag),
    data: nullable(dataUpTo(CHECKSUMS_PER_RESPONSE * WEAK_CHECKSUM_BYTES)),
  },
  /**
   * `data` has one Unix time in ms per entry. It is null if the version is not at the path or its files differ from its
   * index.
   */
  GetTimes: { data: nullable(dataUpTo(MTIMES_PER_RESPONSE * MTIME_BYTES)) },
  GetAnchors: { data },
  GetPieceSums: { data },
  GetPieces: { data },
  GetRecipes: { data },
});
/** The body of an error is its text instead of a map. */
export type Response = Decoded<typeof RESPONSES> | { readonly type: "Error"; readonly text: string };

const RECEIPT = {
  image: keyed("id", image),
  path,
  machine: keyed("machine_id", machine),
  hostname: shortText,
  forwarded: flag,
  /** The server's hook results, if it has hooks. Only sent to clients that support the `hooks` feature. */
  hooks: advisory(HOOK_REPORT),
};
export type Receipt = Struct<typeof RECEIPT>;

/**
 * A server's share of an upload: the client splits the image into `parts` equal shares and sends number `part` first.
 */
const share = where(
  struct({ part: unsigned, parts: unsigned }),
  ({ part, parts }) => part < parts && parts <= PARTS_MAX,
);
export type UploadShare = Decoded<typeof share>;
const optionalShare: Codec<UploadShare | undefined> = {
  encode: optional(share).encode,
  decode: (fields) =>
    (fields as ReadonlyMap<unknown, unknown>).has("part") ? share.decode(fields) : undefined,
};

/**
 * The blocks that a server has: all of them, a bitmap starting at block `from`, or those received since the last
 * update.
 */
export type BlockAvailability =
  | { readonly kind: "whole" }
  | { readonly kind: "bits"; readonly from: number; readonly bits: Uint8Array }
  | { readonly kind: "blocks"; readonly blocks: readonly number[] };
const blockList = struct({ blocks: blockNumbers });
const bitmap = where(
  struct({ from: keyed("first", unsigned), bits: data }),
  ({ from, bits }) => from % 8 === 0 && from + bits.length * 8 <= BLOCKS_MAX,
);
/** The kind is implied by the fields that are present. */
const availability: Codec<BlockAvailability> = {
  encode(have) {
    if (have.kind === "whole") return cborMap({ whole: true });
    return have.kind === "bits" ? bitmap.encode(have) : blockList.encode(have);
  },
  decode(value) {
    const fields = value as ReadonlyMap<unknown, unknown>;
    if (fields.get("whole") === true) return { kind: "whole" };
    const have = fields.has("blocks") ? blockList.decode(fields) : bitmap.decode(fields);
    if (have instanceof Malformed) return have;
    return "blocks" in have ? { kind: "blocks", blocks: have.blocks } : { kind: "bits", ...have };
  },
};

/** The only block that a change adds, and the other servers to which the client sends it. Requires `small-changes`. */
const pushedChange = struct({
  block: unsigned,
  data: dataUpTo(PUSHED_BLOCK_BYTES_MAX),
  recipients: listOf(shortText, RECIPIENTS_MAX),
});
export type PushedChange = Decoded<typeof pushedChange>;

export const NOTIFICATIONS = messages({
  Epoch: EPOCH_ANNOUNCEMENT,
  Reserved: RESERVATION_NOTICE,
  /**
   * Announces that a client can supply an image. `part` is the server's share of the upload, and is only sent to
   * servers that support the `follow` feature.
   */
  PublishImage: { image: keyed("id", image), part: inline(optionalShare) },
  /**
   * A small index that a client pushes after its upload request, to save a round trip. Requires the `follow` feature.
   */
  Index: {
    image: keyed("id", image),
    text: keyed("data", dataUpTo(PUSHED_INDEX_BYTES_MAX)),
    change: advisory(pushedChange),
  },
  /**
   * Subscribes to `BlockAvailability` updates for an image on this connection, identified by `number`. Requires the `follow`
   * feature. A server that does not know the image yet admits it based on these signatures, as it would a listing
   * entry.
   */
  Follow: { number: unsigned, path, image: keyed("id", image), ...AUTHORISATION, records },
  Unfollow: { number: unsigned },
  /** Asks for later responses to be compressed at this level, or not at all if it is 0. Requires `compression`. */
  Compression: { level: unsigned },
  /** `isCompressible` advises the follower to request long pieces, which the sender can forward without compressing. */
  Have: { number: unsigned, have: inline(availability), isCompressible: keyed("compressible", marker) },
  ReceivedImage: {
    ...RECEIPT,
    /** Requires the `small-changes` feature. */
    count: advisory(RECEIPT_COUNT),
    /** Set if `mtime-step` has delayed the commit. Older releases ignore it. */
    isDelayed: keyed("delayed", marker),
    /** The files that programs had added to the replaced tree. Older releases ignore it. */
    addedFiles: keyed("added", advisory(ADDED_FILES)),
    /** Set if the sender has just committed the image, and would confirm it to this client. Requires `multiplex`. */
    isConfirmed: keyed("confirmed", marker),
    /** The number of files that the sender's commit has removed, if any. Older releases ignore it. */
    removedFiles: keyed("removed", advisory(unsigned)),
  },
  AbortedImage: {
    ...RECEIPT,
    reason: shortText,
    /** Explains the cause and remedy to the user. Only sent to clients that support `hooks`; older ones ignore it. */
    detail: advisory(refine(text, (detail) => truncateText(detail, DETAIL_LENGTH_MAX))),
    /** The `code` and `fields` of the problem that `detail` describes, in JSON as on the status page. */
    problem: advisory(text),
  },
});
export type Notification = Decoded<typeof NOTIFICATIONS>;
export type PushedIndex = Extract<Notification, { type: "Index" }>;

/** Describes the `data` of a response. Only sent to a side that supports the `compression` feature. */
export type DataEncoding = {
  /** The time between the arrival of the request and the sending of its response. */
  readonly heldMs: number;
  /** If set, `data` is a brotli stream that decompresses to exactly this length. */
  readonly decompressedBytes: number | null;
};

export type ResponseMessage = {
  readonly kind: "response";
  readonly id: RequestId;
  readonly response: Response;
  readonly encoding?: DataEncoding;
};

export type Message =
  | { readonly kind: "request"; readonly id: RequestId; readonly request: Request }
  | ResponseMessage
  | { readonly kind: "notification"; readonly notification: Notification };
