/**
 * The types of all RPC messages: requests, responses and notifications.
 *
 * IDs are hex strings, times are numbers, and data fields are views of the received frame. `test/support/vectors/wire.json` has
 * encoded examples of the messages of ciruela 0.6.12, and `docs/dev/protocol.md` describes our additions.
 */
import type { BlockRange } from "../../delta/ranges.ts";
import type { BlockHash, Digest, ImageId, MachineId, VPath } from "../../model/ids.ts";
import type { HookReport } from "../../model/hook-report.ts";
import type { CanaryPlan } from "../../model/canary-plan.ts";
import type {
  ChangeOptions,
  OutcomeRequest,
  OutcomeResponse,
  ReservationStatus,
  VoteRequest,
  VoteResponse,
} from "./vote-types.ts";
import type { Listing } from "../signed-state.ts";
import type { EpochAnnouncement, VotersRequest, VotersResponse } from "./membership-types.ts";

/** Identifies a request. The requester chooses it, and it is unique per connection and direction. */
export type RequestId = number;

/**
 * Host names, by machine ID, of the servers that serve the requested path's directory. The responding server is not
 * included.
 */
export type Hosts = ReadonlyMap<MachineId, string>;
export type HostDetails = {
  /** The machine ID of the responding server. */
  readonly machine: MachineId;
  /** The port that the responding server listens on, which is also the port for every name in `hosts`. */
  readonly port: number;
  /**
   * The `IP:PORT` of each peer that serves the path, on any port. Empty for `GetIndexAt`, which clients may send to
   * every server.
   */
  readonly addresses: ReadonlyMap<MachineId, string>;
};
/** The peers listed in a response. Older releases do not send `details`, and it is not sent to ciruela 0.6.12. */
export type HostList = { readonly hosts: Hosts; readonly details?: HostDetails };

export type Upload = {
  readonly path: VPath;
  readonly image: ImageId;
  readonly timestamp: number;
  /** Ed25519 signatures of 64 bytes each, all over the same payload. */
  readonly signatures: readonly Uint8Array[];
  /** The plan of a canary release. Only sent to servers that support the `canary` feature. */
  readonly canary?: CanaryPlan;
};

/**
 * The location of a block: the image's virtual path, the file's absolute path within the image, and the byte offset.
 */
export type BlockHint = { readonly path: VPath; readonly file: string; readonly offset: number };

/**
 * The requests of the `block-deltas` feature, for ranges of an image's blocks: an anchor or a checksum for each piece of
 * `size` bytes, or the bytes themselves.
 */
export type DeltaRequest = {
  readonly image: ImageId;
  readonly path: VPath;
  readonly ranges: readonly BlockRange[];
} & (
  | { readonly type: "GetAnchors" | "GetPieceSums"; readonly size: number }
  | { readonly type: "GetPieces" }
);

export type Request =
  | DeltaRequest
  /** Requests the recipes of whole blocks against the image `base`. Requires the `delta-recipes` feature. */
  | {
      readonly type: "GetRecipes";
      readonly image: ImageId;
      readonly path: VPath;
      readonly base: ImageId;
      readonly blocks: readonly number[];
    }
  | ({ readonly type: "AppendDir" } & Upload)
  | ({
      readonly type: "ReplaceDir";
      readonly oldImage: ImageId | null;
      readonly change?: ChangeOptions;
    } & Upload)
  /** The request of `ciruela voters`, which needs the `membership` feature. */
  | ({ readonly type: "Voters" } & VotersRequest)
  /** The requests of the `votes` feature, from a server and from a client. */
  | ({ readonly type: "Vote" } & VoteRequest)
  | ({ readonly type: "Outcome" } & OutcomeRequest)
  /**
   * Requests an index. With `index-differences`, `sums` requests a delta (`format/delta.ts`) and `idOnly` just the
   * footer.
   */
  | {
      readonly type: "GetIndex";
      readonly image: ImageId;
      readonly hint: VPath | null;
      readonly sums?: Uint8Array;
      /** With `block-deltas`: an uploader responds with `INDEX_OVER_LIMIT` instead of more bytes than this. */
      readonly limit?: number;
    }
  | { readonly type: "GetIndexAt"; readonly path: VPath; readonly sums?: Uint8Array; readonly idOnly?: true }
  | { readonly type: "GetBlock"; readonly hash: BlockHash; readonly hint: BlockHint | null }
  /** Requests several blocks of an image by their numbers in its index. Requires the `many-blocks` feature. */
  | {
      readonly type: "GetBlocks";
      readonly image: ImageId;
      readonly path: VPath;
      readonly blocks: readonly number[];
    }
  /**
   * Requests weak checksums for up to `CHECKSUMS_PER_RESPONSE` blocks of one file, starting at `block`. Requires the
   * `moved-blocks` feature. The checksums are only hints: a matching block must still have the right hash.
   */
  | { readonly type: "GetSums"; readonly image: ImageId; readonly path: VPath; readonly block: number }
  /**
   * Requests the modification times of up to `MTIMES_PER_RESPONSE` index entries of a version, starting at entry `from`.
   * Requires the `times` feature.
   */
  | { readonly type: "GetTimes"; readonly image: ImageId; readonly path: VPath; readonly from: number }
  | { readonly type: "GetBaseDir"; readonly path: VPath; readonly part?: ListingPart };

/**
 * Selects a partial listing: one named entry, or the `newest` most recently signed entries. Requires `short-listings`.
 */
export type ListingPart = { readonly name: string } | { readonly newest: number };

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
/**
 * Error text from a client that does not have the index. A client that never had a block responds with `NO_SUCH_BLOCK`.
 */
export const INDEX_NOT_FOUND = "IndexNotFound";
export const INDEX_OVER_LIMIT = "index over limit";

export type UploadResponse = HostList & {
  readonly accepted: boolean;
  readonly reason: string | null;
  /** The result of consulting the voters, if the request had `change` and got that far. */
  readonly vote?: ReservationStatus;
};

export type Response =
  | ({ readonly type: "AppendDir" } & UploadResponse)
  | ({ readonly type: "ReplaceDir" } & UploadResponse)
  | ({ readonly type: "Vote" } & VoteResponse)
  | ({ readonly type: "Voters" } & VotersResponse)
  | { readonly type: "Outcome"; readonly outcome: OutcomeResponse }
  /** If `isDifference` is set, `data` is a delta against the index whose checksums were in the request. */
  | { readonly type: "GetIndex"; readonly data: Uint8Array; readonly isDifference?: true }
  | {
      readonly type: "GetIndexAt";
      readonly data: Uint8Array | null;
      readonly isDifference?: true;
      readonly hosts: Hosts;
      readonly details?: HostDetails;
      /**
       * Set while the version's `after` hook is pending, or while it is being verified or repaired. Older releases
       * never set it.
       */
      readonly isOwing?: true;
    }
  | { readonly type: "GetBlock"; readonly data: Uint8Array }
  | { readonly type: DeltaRequest["type"] | "GetRecipes"; readonly data: Uint8Array }
  /**
   * `given` is a bitmap over the requested blocks, least significant bit first. `data` concatenates the blocks whose
   * bit is set.
   */
  | { readonly type: "GetBlocks"; readonly given: Uint8Array; readonly data: Uint8Array }
  /**
   * `data` has an 8-byte checksum per block, or is null if unavailable. `isComing` means that they will be available
   * soon.
   */
  | { readonly type: "GetSums"; readonly data: Uint8Array | null; readonly isComing: boolean }
  /**
   * `data` has one Unix time in ms per entry. It is null if the version is not at the path or its files differ from its
   * index.
   */
  | { readonly type: "GetTimes"; readonly data: Uint8Array | null }
  | {
      readonly type: "GetBaseDir";
      readonly configHash: Digest;
      readonly keepListHash: Digest;
      readonly listing: Listing;
      /**
       * The plans of the listed versions that are in a canary release, by name. Only sent to servers that support
       * `canary`.
       */
      readonly canaries?: CanaryPlansByName;
    }
  | { readonly type: "Error"; readonly text: string };

export type CanaryPlansByName = ReadonlyMap<string, CanaryPlan>;

export type Receipt = {
  readonly image: ImageId;
  readonly path: VPath;
  readonly machine: MachineId;
  readonly hostname: string;
  readonly forwarded: boolean;
  /** The server's hook results, if it has hooks. Only sent to clients that support the `hooks` feature. */
  readonly hooks?: HookReport;
};

/**
 * A server's share of an upload: the client splits the image into `parts` equal shares and sends number `part` first.
 */
export type UploadShare = { readonly part: number; readonly parts: number };

/**
 * The blocks that a server has: all of them, a bitmap starting at block `from`, or those received since the last
 * update.
 */
export type BlockAvailability =
  | { readonly kind: "whole" }
  | { readonly kind: "bits"; readonly from: number; readonly bits: Uint8Array }
  | { readonly kind: "blocks"; readonly blocks: readonly number[] };

export type Notification =
  | ({ readonly type: "Epoch" } & EpochAnnouncement)
  /**
   * Announces that a client can supply an image. `part` is the server's share of the upload, and is only sent to
   * servers that support the `follow` feature.
   */
  | { readonly type: "PublishImage"; readonly image: ImageId; readonly part?: UploadShare }
  /**
   * A small index that a client pushes after its upload request, to save a round trip. Requires the `follow` feature.
   */
  | { readonly type: "Index"; readonly image: ImageId; readonly text: Uint8Array }
  /**
   * Subscribes to `BlockAvailability` updates for an image on this connection, identified by `number`. Requires the `follow`
   * feature. A server that does not know the image yet admits it based on these signatures, as it would a listing
   * entry.
   */
  | ({ readonly type: "Follow"; readonly number: number } & Upload)
  | { readonly type: "Unfollow"; readonly number: number }
  /** Asks for later responses to be compressed at this level, or not at all if it is 0. Requires `compression`. */
  | { readonly type: "Compression"; readonly level: number }
  /** `isCompressible` advises the follower to request long pieces, which the sender can forward without compressing. */
  | {
      readonly type: "Have";
      readonly number: number;
      readonly have: BlockAvailability;
      readonly isCompressible?: true;
    }
  | ({ readonly type: "ReceivedImage" } & Receipt)
  /**
   * `detail` explains the cause and remedy to the user. Only sent to clients that support `hooks`; older ones ignore
   * it.
   */
  | ({ readonly type: "AbortedImage"; readonly reason: string; readonly detail?: string } & Receipt);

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
