/**
 * Encodes and decodes gossip packets. Each datagram is one CBOR map in the format of ciruela 0.6.12 (see
 * `test/support/vectors/gossip.json`).
 *
 * An invalid entry, such as a path that is not normalised or an ID of the wrong length, is dropped on its own. A packet
 * with the wrong structure is rejected entirely.
 */
import { unreachable } from "../../base/assert.ts";
import type { Features } from "../../features/feature.ts";
import { parseFeaturesHeader, formatFeaturesHeader } from "../../features/handshake-header.ts";
import { type Digest, type ImageId, type MachineId, type VPath, compareVPath } from "../../model/ids.ts";
import { type Result, okResult, errorResult } from "../../base/result.ts";
import { fromHex, toHex } from "../../base/text.ts";
import { CHECK_REFUSED, type HookReport } from "../../model/hook-report.ts";
import { isZone } from "../../model/zone.ts";
import { type Cbor, decodeCbor, encodeCbor, cborMap } from "../cbor/codec.ts";
import type { CborError } from "../cbor/validator.ts";
import { cborOfHookReport, readHookReport } from "../hook-report.ts";
import { PACKET_ITEMS_MAX, PACKET_RECEIVE_BYTES_MAX } from "../limits.ts";
import {
  type CborFields,
  readDigest,
  readImageId,
  readMachineId,
  readCborFields,
  readText,
  readUnsigned,
  truncateText,
  readPath,
} from "../cbor/decoders.ts";

/**
 * Gossip reports a download's progress as a 16-bit mask. Bits 0 to 14 each mean that one fifteenth of the image is
 * complete, and bit 15 means that the index has arrived.
 */
export const MASK_INDEX = 0x8000;
export const MASK_WHOLE = 0xffff;

/** The progress of one download, as gossiped by the server that runs it. */
export type GossipedProgress = {
  readonly image: ImageId;
  /** Progress mask: bits 0 to 14 mark the complete slices of the image, and bit 15 means that the index has arrived. */
  readonly mask: number;
  /** True if a client that can supply the image is connected to the downloading server. */
  readonly source: boolean;
  readonly stalled: boolean;
};

export type Watches = ReadonlyMap<VPath, readonly MachineId[]>;

export type BaseDirs = {
  readonly type: "BaseDirs";
  readonly inProgress: ReadonlyMap<VPath, GossipedProgress>;
  readonly watching: readonly VPath[];
  readonly deleted: readonly (readonly [VPath, ImageId])[];
  readonly baseDirs: ReadonlyMap<VPath, Digest>;
  readonly complete: ReadonlyMap<VPath, ImageId>;
};

export type GossipMessage =
  | BaseDirs
  | {
      readonly type: "Downloading";
      readonly path: VPath;
      readonly image: ImageId;
      readonly mask: number;
      readonly source: boolean;
      readonly watches: readonly MachineId[];
    }
  | { readonly type: "Reconcile"; readonly path: VPath; readonly digest: Digest; readonly watches: Watches }
  | {
      readonly type: "Complete";
      readonly path: VPath;
      readonly image: ImageId;
      /** The sender's hook results. Absent if it has no hooks or runs an older release. */
      readonly hooks?: HookReport;
      /** The timestamp of the version. Older releases send it only if its `after` hook failed, or never. */
      readonly timestamp?: number;
    }
  /**
   * A hook or the disk rejected an image, or a hook failed on one that has since been replaced. Only sent to servers
   * that support `hooks`, or `disk-reports` for a disk.
   */
  | {
      readonly type: "Refused";
      readonly path: VPath;
      readonly image: ImageId;
      /** The timestamp of the rejected version, or null if the sender runs an older release. */
      readonly timestamp: number | null;
      /**
       * The reason code for rejecting the version. Older releases send none, in which case we assume `check_refused`.
       */
      readonly reason: string;
      readonly hooks: HookReport;
    }
  /**
   * The progress of a canary release. Only sent to servers that support `canary`. `done` has one bit per machine in the
   * plan, in order. `over` means that the version is on all servers, and `failed` names the server on which it failed.
   */
  | {
      readonly type: "Canary";
      readonly path: VPath;
      readonly image: ImageId;
      readonly timestamp: number;
      readonly done: Uint8Array;
      readonly over: boolean;
      readonly failed: MachineId | null;
    }
  | { readonly type: "CompleteAck"; readonly path: VPath }
  | { readonly type: "ConfigSync"; readonly paths: readonly VPath[] };

export type Packet = {
  readonly machine: MachineId;
  /**
   * Digest of the receiver's list of configured directories, as the sender knows it. It lets the receiver detect that
   * the sender's copy of the list is out of date.
   */
  readonly yourConfig: Digest | null;
  readonly message: GossipMessage;
  /**
   * A challenge nonce (`ask`) and echoed nonces (`answers`) for verifying address aliases. Ciruela 0.6.12 sends
   * neither.
   */
  readonly ask?: string;
  readonly answers?: readonly string[];
  /**
   * Digest of the sender's config list, sent if the list is too long for a packet. The list is available at
   * `/configs/`.
   */
  readonly config?: Digest;
  /**
   * The sender's protocol features, in the format of the handshake header. Only sent with `BaseDirs` and
   * `ConfigSync`, and omitted if empty.
   */
  readonly features?: Features;
  /** The sender's zone. Only sent with `BaseDirs` and `ConfigSync`. */
  readonly zone?: string;
};

export type PacketError = CborError | "packet_too_large" | "bad_field" | "unknown_message";

export function decodePacket(bytes: Uint8Array): Result<Packet, PacketError> {
  if (bytes.length > PACKET_RECEIVE_BYTES_MAX)
    return errorResult("packet_too_large", `${bytes.length} bytes`);
  const decoded = decodeCbor(bytes, "ignore", PACKET_ITEMS_MAX);
  if (!decoded.ok) return decoded;
  const fields = readCborFields(decoded.value);
  const machine = readMachineId(fields?.get("machine_id"));
  const rawYourConfig = fields?.get("your_config") ?? null;
  const yourConfig = rawYourConfig === null ? null : readDigest(rawYourConfig);
  const variant = fields?.get("message");
  if (machine === null || (rawYourConfig !== null && yourConfig === null)) return errorResult("bad_field");
  if (!Array.isArray(variant) || variant.length !== 2 || typeof variant[0] !== "string")
    return errorResult("bad_field");
  const body = readCborFields(variant[1]);
  const message = body === null ? "bad_field" : readMessage(variant[0], body);
  if (typeof message === "string") return errorResult(message);
  const ask = readNonce(fields?.get("ask"));
  const rawAnswers = fields?.get("answers");
  const answers = Array.isArray(rawAnswers)
    ? rawAnswers.map(readNonce).filter((nonce) => nonce !== null)
    : [];
  const config = readDigest(fields?.get("config"));
  const featuresText = fields?.get("features");
  const features = typeof featuresText === "string" ? parseFeaturesHeader(featuresText) : [];
  const zone = fields?.get("zone");
  return okResult({
    machine,
    yourConfig,
    message,
    ...(ask === null ? {} : { ask }),
    ...(answers.length === 0 ? {} : { answers }),
    ...(config === null ? {} : { config }),
    ...(features.length === 0 ? {} : { features }),
    ...(typeof zone === "string" && isZone(zone) ? { zone } : {}),
  });
}

const NONCE_BYTES = 8;

function readNonce(value: unknown): string | null {
  return value instanceof Uint8Array && value.length === NONCE_BYTES ? toHex(value) : null;
}

function readMessage(type: string, body: CborFields): GossipMessage | PacketError {
  const path = readPath(body.get("path"));
  const image = readImageId(body.get("image"));
  switch (type) {
    case "BaseDirs":
      return readBaseDirs(body) ?? "bad_field";
    case "Downloading": {
      const mask = readMask(body.get("mask"));
      const source = body.get("source");
      if (path === null || image === null || mask === null || typeof source !== "boolean") return "bad_field";
      return { type, path, image, mask, source, watches: readMachines(body.get("watches")) };
    }
    case "Reconcile": {
      const digest = readDigest(body.get("hash"));
      if (path === null || digest === null) return "bad_field";
      const watches = readPathMap(readCborFields(body.get("watches")) ?? new Map(), readMachines);
      return { type, path, digest, watches };
    }
    case "Complete": {
      const hooks = readHookReport(body.get("hooks"));
      const timestamp = readUnsigned(body.get("timestamp"));
      if (path === null || image === null) return "bad_field";
      return { type, path, image, ...(hooks && { hooks }), ...(timestamp === null ? {} : { timestamp }) };
    }
    case "Refused": {
      const hooks = readHookReport(body.get("hooks"));
      if (path === null || image === null || hooks === null) return "bad_field";
      const timestamp = readUnsigned(body.get("timestamp"));
      const reason = truncateText(readText(body.get("reason")) ?? CHECK_REFUSED);
      return { type, path, image, timestamp, reason, hooks };
    }
    case "Canary": {
      const timestamp = readUnsigned(body.get("timestamp"));
      const [done, over] = [body.get("done"), body.get("over")];
      if (path === null || image === null || timestamp === null) return "bad_field";
      if (!(done instanceof Uint8Array) || typeof over !== "boolean") return "bad_field";
      const failed = readMachineId(body.get("failed"));
      return { type, path, image, timestamp, done: done.slice(), over, failed };
    }
    case "CompleteAck":
      return path === null ? "bad_field" : { type, path };
    case "ConfigSync": {
      const paths = readPaths(body.get("paths"));
      return paths === null ? "bad_field" : { type, paths };
    }
    default:
      return "unknown_message";
  }
}

/** Decodes a `BaseDirs` message. Returns null unless all five of its fields are present. */
function readBaseDirs(body: CborFields): BaseDirs | null {
  const downloads = readCborFields(body.get("in_progress"));
  const watching = readPaths(body.get("watching"));
  const rawDeleted = body.get("deleted");
  const dirs = readCborFields(body.get("base_dirs"));
  const done = readCborFields(body.get("complete"));
  if (downloads === null || watching === null || !Array.isArray(rawDeleted) || dirs === null || done === null)
    return null;
  const deleted: (readonly [VPath, ImageId])[] = [];
  for (const value of rawDeleted as readonly unknown[]) {
    if (!Array.isArray(value) || value.length !== 2) continue;
    const path = readPath(value[0]);
    const image = readImageId(value[1]);
    if (path !== null && image !== null) deleted.push([path, image]);
  }
  return {
    type: "BaseDirs",
    inProgress: readPathMap(downloads, readProgress),
    watching,
    deleted,
    baseDirs: readPathMap(dirs, readDigest),
    complete: readPathMap(done, readImageId),
  };
}

function readProgress(value: unknown): GossipedProgress | null {
  if (!Array.isArray(value) || value.length !== 4) return null;
  const image = readImageId(value[0]);
  const mask = readMask(value[1]);
  const [, , source, stalled] = value as readonly unknown[];
  if (image === null || mask === null || typeof source !== "boolean" || typeof stalled !== "boolean")
    return null;
  return { image, mask, source, stalled };
}

function readPathMap<T>(fields: CborFields, read: (value: unknown) => T | null): ReadonlyMap<VPath, T> {
  const map = new Map<VPath, T>();
  for (const [key, value] of fields) {
    const path = readPath(key);
    const each = read(value);
    if (path !== null && each !== null) map.set(path, each);
  }
  return map;
}

function readPaths(value: unknown): readonly VPath[] | null {
  return Array.isArray(value) ? value.map(readPath).filter((path) => path !== null) : null;
}

function readMachines(value: unknown): readonly MachineId[] {
  return Array.isArray(value) ? value.map(readMachineId).filter((id) => id !== null) : [];
}

function readMask(value: unknown): number | null {
  const mask = readUnsigned(value);
  return mask === null || mask > MASK_WHOLE ? null : mask;
}

export function encodePacket(packet: Packet): Uint8Array<ArrayBuffer> {
  return encodeCbor(
    cborMap({
      machine_id: fromHex(packet.machine),
      your_config: packet.yourConfig === null ? null : fromHex(packet.yourConfig),
      message: [packet.message.type, cborOfMessage(packet.message)],
      ask: packet.ask === undefined ? undefined : fromHex(packet.ask),
      answers: packet.answers?.map(fromHex),
      config: packet.config && fromHex(packet.config),
      features: packet.features && formatFeaturesHeader(packet.features),
      zone: packet.zone,
    }),
  );
}

function cborOfMessage(message: GossipMessage): Cbor {
  switch (message.type) {
    case "BaseDirs":
      return cborMap({
        in_progress: sortedMap(message.inProgress, (each) => [
          fromHex(each.image),
          each.mask,
          each.source,
          each.stalled,
        ]),
        watching: message.watching.toSorted(compareVPath),
        deleted: message.deleted.map(([path, image]) => [path, fromHex(image)]),
        base_dirs: sortedMap(message.baseDirs, fromHex),
        complete: sortedMap(message.complete, fromHex),
      });
    case "Downloading":
      return cborMap({
        path: message.path,
        image: fromHex(message.image),
        mask: message.mask,
        source: message.source,
        watches: message.watches.length > 0 ? message.watches.map(fromHex) : undefined,
      });
    case "Reconcile":
      return cborMap({
        path: message.path,
        hash: fromHex(message.digest),
        watches: message.watches.size > 0 ? sortedMap(message.watches, (ids) => ids.map(fromHex)) : undefined,
      });
    case "Complete":
      return cborMap({
        path: message.path,
        image: fromHex(message.image),
        hooks: message.hooks && cborOfHookReport(message.hooks),
        timestamp: message.timestamp,
      });
    case "Refused":
      return cborMap({
        path: message.path,
        image: fromHex(message.image),
        timestamp: message.timestamp,
        reason: message.reason,
        hooks: cborOfHookReport(message.hooks),
      });
    case "Canary":
      return cborMap({
        path: message.path,
        image: fromHex(message.image),
        timestamp: message.timestamp,
        done: message.done,
        over: message.over,
        failed: message.failed === null ? null : fromHex(message.failed),
      });
    case "CompleteAck":
      return cborMap({ path: message.path });
    case "ConfigSync":
      return cborMap({ paths: message.paths.toSorted(compareVPath) });
    default:
      return unreachable(message);
  }
}

function sortedMap<T>(map: ReadonlyMap<VPath, T>, write: (value: T) => Cbor): Cbor {
  const sorted = Array.from(map).toSorted(([a], [b]) => compareVPath(a, b));
  return new Map(sorted.map(([path, value]) => [path, write(value)]));
}
