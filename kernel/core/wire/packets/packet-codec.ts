/**
 * Encodes and decodes gossip packets. Each datagram is one CBOR map in the format of ciruela 0.6.12 (see
 * `test/support/vectors/gossip.json`).
 *
 * An invalid entry, such as a path that is not normalised or an ID of the wrong length, is dropped on its own. A packet
 * with the wrong structure is rejected entirely.
 */
import { parseFeaturesHeader, formatFeaturesHeader } from "../../features/handshake-header.ts";
import { type VPath, compareVPath } from "../../model/ids.ts";
import { type Result, okResult, errorResult } from "../../base/result.ts";
import { CHECK_REFUSED } from "../../model/hook-report.ts";
import { isGeneration } from "../../model/applied-config.ts";
import { isZone } from "../../model/zone.ts";
import { decodeCbor, encodeCbor } from "../cbor/codec.ts";
import {
  advisory,
  BAD_FIELD,
  type Codec,
  convert,
  type Decoded,
  keyed,
  Malformed,
  type MalformedReason,
  mapOf,
  messages,
  nullable,
  omitWhen,
  orElse,
  orNull,
  refine,
  struct,
  tuple,
  validItemsOf,
  where,
} from "../cbor/schema.ts";
import type { CborError } from "../cbor/validator.ts";
import {
  bytes,
  digest,
  fixedHex,
  flag,
  image,
  machine,
  marker,
  path,
  shortText,
  text,
  unsigned,
} from "../cbor/value-codecs.ts";
import { HOOK_REPORT } from "../hook-report.ts";
import { RECORD_DIGEST } from "../record-codec.ts";
import { PACKET_ITEMS_MAX, PACKET_RECEIVE_BYTES_MAX } from "../limits.ts";
import { ADDED_FILES } from "../added-files.ts";

/**
 * Gossip reports a download's progress as a 16-bit mask. Bits 0 to 14 each mean that one fifteenth of the image is
 * complete, and bit 15 means that the index has arrived.
 */
export const MASK_INDEX = 0x8000;
export const MASK_WHOLE = 0xffff;
const NONCE_BYTES = 8;

const mask = where(unsigned, (value) => value <= MASK_WHOLE);
const nonce = fixedHex(NONCE_BYTES);
const machines = orElse(validItemsOf(machine), []);
const watches = orElse(byPath(machines), new Map());
const sortedPaths = convert(
  validItemsOf(path),
  (paths) => paths,
  (paths) => paths.toSorted(compareVPath),
);
const deletion = convert(
  tuple({ path, image }),
  (each) => [each.path, each.image] as const,
  ([path, image]) => ({ path, image }),
);

/** The progress of one download, as gossiped by the server that runs it. */
const progress = tuple({
  image,
  mask,
  /** True if a client that can supply the image is connected to the downloading server. */
  source: flag,
  stalled: flag,
});
export type GossipedProgress = Decoded<typeof progress>;

const MESSAGES = messages({
  BaseDirs: {
    inProgress: byPath(progress),
    watching: sortedPaths,
    deleted: validItemsOf(deletion),
    baseDirs: byPath(digest),
    complete: byPath(image),
    /** The digest of all logs of the sender. Absent if they are empty, or without the `records` feature. */
    log: advisory(RECORD_DIGEST),
    /** The configuration that `ciruela setup` last applied to the sender, if any. Older releases ignore it. */
    applied: advisory(tuple({ generation: where(unsigned, isGeneration), digest })),
  },
  Downloading: { path, image, mask, source: flag, watches: omitWhen(({ length }) => length === 0, machines) },
  Reconcile: { path, digest: keyed("hash", digest), watches: omitWhen(({ size }) => size === 0, watches) },
  Complete: {
    path,
    image,
    /** The sender's hook results. Absent if it has no hooks or runs an older release. */
    hooks: advisory(HOOK_REPORT),
    /** The timestamp of the version. Older releases send it only if its `after` hook failed, or never. */
    timestamp: advisory(unsigned),
    /** Set if `mtime-step` has delayed the commit. Older releases ignore it. */
    isDelayed: keyed("delayed", marker),
    /** The files that programs had added to the replaced tree. Older releases ignore it. */
    addedFiles: keyed("added", advisory(ADDED_FILES)),
  },
  /**
   * A hook or the disk rejected an image, or a hook failed on one that has since been replaced. Only sent to servers
   * that support `hooks`, or `disk-reports` for a disk.
   */
  Refused: {
    path,
    image,
    /** The timestamp of the rejected version, or null if the sender runs an older release. */
    timestamp: orNull(unsigned),
    /** The reason code for rejecting the version. Older releases send none. */
    reason: orElse(shortText, CHECK_REFUSED),
    hooks: HOOK_REPORT,
  },
  /**
   * The progress of a canary release. Only sent to servers that support `canary`. `done` has one bit per machine in the
   * plan, in order. `over` means that the version is on all servers, and `failed` names the server on which it failed.
   */
  Canary: {
    path,
    image,
    timestamp: unsigned,
    done: refine(bytes, (done) => done.slice()),
    over: flag,
    failed: orNull(machine),
  },
  CompleteAck: { path },
  ConfigSync: { paths: sortedPaths },
});
export type GossipMessage = Decoded<typeof MESSAGES>;
export type BaseDirs = Extract<GossipMessage, { type: "BaseDirs" }>;

const message: Codec<GossipMessage> = {
  encode: (value) => [value.type, MESSAGES.encode(value)],
  decode: (value) =>
    Array.isArray(value) && value.length === 2 && typeof value[0] === "string"
      ? MESSAGES.decode(value[0], value[1])
      : BAD_FIELD,
};

const PACKET = struct({
  machine: keyed("machine_id", machine),
  /**
   * Digest of the receiver's list of configured directories, as the sender knows it. It lets the receiver detect that
   * the sender's copy of the list is out of date.
   */
  yourConfig: nullable(digest),
  message,
  /**
   * A challenge nonce (`ask`) and echoed nonces (`answers`) for verifying address aliases. Ciruela 0.6.12 sends
   * neither.
   */
  ask: advisory(nonce),
  answers: advisory(where(validItemsOf(nonce), ({ length }) => length > 0)),
  /** Set in the last packet before a clean shutdown. */
  isStopping: advisory(flag),
  /**
   * Digest of the sender's config list, sent if the list is too long for a packet. The list is available at
   * `/configs/`.
   */
  config: advisory(digest),
  /**
   * The sender's protocol features, in the format of the handshake header. Only sent with `BaseDirs` and
   * `ConfigSync`, and omitted if empty.
   */
  features: advisory(
    where(convert(text, parseFeaturesHeader, formatFeaturesHeader), ({ length }) => length > 0),
  ),
  /** The sender's zone. Only sent with `BaseDirs` and `ConfigSync`. */
  zone: advisory(where(text, isZone)),
});
export type Packet = Decoded<typeof PACKET>;

export type PacketError = CborError | MalformedReason | "packet_too_large";

export function decodePacket(bytes: Uint8Array): Result<Packet, PacketError> {
  if (bytes.length > PACKET_RECEIVE_BYTES_MAX)
    return errorResult("packet_too_large", `${bytes.length} bytes`);
  const decoded = decodeCbor(bytes, "ignore", PACKET_ITEMS_MAX);
  if (!decoded.ok) return decoded;
  const packet = PACKET.decode(decoded.value);
  return packet instanceof Malformed ? errorResult(packet.malformed) : okResult(packet);
}

export function encodePacket(packet: Packet): Uint8Array<ArrayBuffer> {
  return encodeCbor(PACKET.encode(packet));
}

/** A map that is encoded in the order of its paths. */
function byPath<T>(values: Codec<T>): Codec<ReadonlyMap<VPath, T>> {
  return {
    encode: (map) =>
      new Map(
        Array.from(map)
          .toSorted(([a], [b]) => compareVPath(a, b))
          .map(([key, each]) => [key, values.encode(each)]),
      ),
    decode: mapOf(path, values, "drop").decode,
  };
}
