/** The request and the response of the `watch` feature. */
import { toHex, utf8Encode } from "../../base/text.ts";
import { encodeCbor } from "../cbor/codec.ts";
import {
  convert,
  type Decoded,
  decodeFile,
  keyed,
  listOf,
  mapOf,
  nullable,
  struct,
  union,
} from "../cbor/schema.ts";
import {
  bytes,
  checksum,
  checksumOfCbor,
  flag,
  image,
  path,
  shortText,
  text,
  marker,
} from "../cbor/value-codecs.ts";
import { ANNOTATIONS, time } from "../record-codec.ts";

/** Maximum number of paths in a list of a `Watch` request, and in its response. */
export const WATCH_BATCH_MAX = 64;
/** Maximum number of peers that a server names for a watched path. */
export const WATCH_PEERS_MAX = 16;

export const WATCH_REQUEST = { add: listOf(path, WATCH_BATCH_MAX), remove: listOf(path, WATCH_BATCH_MAX) };

/** The CBOR of `[1, "Watch", _, _]` up to the request ID. */
const WATCH_REQUEST_PREFIX = [0x84, 0x01, 0x65, ...utf8Encode("Watch")];

/** Returns true if a frame starts like a `Watch` request. The rest of the frame is not validated. */
export function isWatchRequest(frame: Uint8Array): boolean {
  return WATCH_REQUEST_PREFIX.every((byte, at) => frame[at] === byte);
}

const pathReport = union({
  served: {
    version: nullable(struct({ image, signed: keyed("timestamp", time), annotations: struct(ANNOTATIONS) })),
    /** The base directory on the server's disk. */
    root: keyed("directory", nullable(text)),
    /** The `IP:PORT` of other servers that are configured for the path. */
    peers: listOf(shortText, WATCH_PEERS_MAX),
    /** Set while the server cannot take a newer version, because its disk or its `check` hook refuses it, or has an unverified tree. */
    isStuck: keyed("stuck", marker),
  },
  /** None of the user's keys may read the path. */
  refused: {},
  not_configured: {},
});
export type PathReport = Decoded<typeof pathReport>;

const watchReport = struct({
  isIsolated: keyed("isolated", flag),
  paths: mapOf(path, pathReport, "refuse", WATCH_BATCH_MAX),
});
export type WatchReport = Decoded<typeof watchReport>;

/** A watcher verifies no signature, and a corrupted timestamp would hide every later version from it. Hence the checksum. */
export const WATCH_RESPONSE = convert(
  struct({ report: bytes, check: checksum }),
  ({ report, check }) =>
    toHex(checksumOfCbor(report)) === toHex(check) ? decodeFile(watchReport, report) : null,
  (value) => {
    const report = encodeCbor(watchReport.encode(value));
    return { report, check: checksumOfCbor(report) };
  },
);
