/**
 * CBOR encoding of notifications: the image announcements and receipts of ciruela 0.6.12, and the messages of the
 * `follow` feature.
 */
import { unreachable } from "../../base/assert.ts";
import { BLOCKS_MAX } from "../../index/limits.ts";
import { fromHex } from "../../base/text.ts";
import { cborOfCanaryPlan, readCanaryPlan } from "../canary-plan.ts";
import { type Cbor, cborMap } from "../cbor/codec.ts";
import { cborOfHookReport, readHookReport } from "../hook-report.ts";
import { DETAIL_LENGTH_MAX, PUSHED_INDEX_BYTES_MAX, PARTS_MAX } from "../limits.ts";
import type { Notification, UploadShare, Receipt } from "./message-types.ts";
import {
  type CborFields,
  bytesOfBlockNumbers,
  cborOfSignatures,
  readBlockNumbers,
  readData,
  readImageId,
  readMachineId,
  readPath,
  readText,
  readUnsigned,
  readUpload,
  truncateText,
} from "../cbor/decoders.ts";
import { EPOCH_ANNOUNCEMENT } from "../vote-codec.ts";

type NotificationError = "unknown_message" | "bad_field" | "bad_path" | "too_many_signatures";

export function readNotification(type: string, fields: CborFields): Notification | NotificationError {
  if (type === "Have" || type === "Unfollow") return readFollowUpdate(type, fields);
  if (type === "Epoch") {
    const announcement = EPOCH_ANNOUNCEMENT.decode(fields);
    return announcement === undefined ? "bad_field" : { type, ...announcement };
  }
  if (type === "Compression") {
    const level = readUnsigned(fields.get("level"));
    return level === null ? "bad_field" : { type, level };
  }
  const image = readImageId(fields.get("id"));
  if (image === null) return "bad_field";
  if (type === "PublishImage") {
    const part = readPart(fields);
    if (part === undefined) return "bad_field";
    return part === null ? { type, image } : { type, image, part };
  }
  if (type === "Index") {
    const text = readData(fields.get("data"));
    return text === null || text.length > PUSHED_INDEX_BYTES_MAX ? "bad_field" : { type, image, text };
  }
  if (type === "Follow") {
    const number = readUnsigned(fields.get("number"));
    const upload = readUpload(fields, "id");
    const canary = readCanaryPlan(fields.get("canary"));
    if (typeof upload === "string") return upload;
    if (number === null || canary === undefined) return "bad_field";
    return { type, number, ...upload, ...(canary === null ? {} : { canary }) };
  }
  if (type !== "ReceivedImage" && type !== "AbortedImage") return "unknown_message";
  const path = readPath(fields.get("path"));
  const machine = readMachineId(fields.get("machine_id"));
  const hostname = readText(fields.get("hostname"));
  const forwarded = fields.get("forwarded");
  if (path === null) return "bad_path";
  if (machine === null || hostname === null || typeof forwarded !== "boolean") return "bad_field";
  const hooks = readHookReport(fields.get("hooks"));
  const receipt: Receipt = {
    image,
    path,
    machine,
    hostname: truncateText(hostname),
    forwarded,
    ...(hooks === null ? {} : { hooks }),
  };
  if (type === "ReceivedImage") return { type, ...receipt };
  const reason = readText(fields.get("reason"));
  if (reason === null) return "bad_field";
  const detail = readText(fields.get("detail"));
  return {
    type,
    ...receipt,
    reason: truncateText(reason),
    ...(detail === null ? {} : { detail: truncateText(detail, DETAIL_LENGTH_MAX) }),
  };
}

/** Decodes a server's share of an upload. Returns null if the field is absent, and undefined if it is invalid. */
function readPart(fields: CborFields): UploadShare | null | undefined {
  if (!fields.has("part")) return null;
  const part = readUnsigned(fields.get("part"));
  const parts = readUnsigned(fields.get("parts"));
  if (part === null || parts === null || part >= parts || parts > PARTS_MAX) return undefined;
  return { part, parts };
}

function readFollowUpdate(type: "Have" | "Unfollow", fields: CborFields): Notification | NotificationError {
  const number = readUnsigned(fields.get("number"));
  if (number === null) return "bad_field";
  if (type === "Unfollow") return { type, number };
  const base = {
    type,
    number,
    ...(fields.get("compressible") === true ? { isCompressible: true as const } : {}),
  };
  if (fields.get("whole") === true) return { ...base, have: { kind: "whole" } };
  if (fields.has("blocks")) {
    const blocks = readBlockNumbers(fields.get("blocks"));
    return blocks === null ? "bad_field" : { ...base, have: { kind: "blocks", blocks } };
  }
  const from = readUnsigned(fields.get("first"));
  const bits = readData(fields.get("bits"));
  if (from === null || bits === null || from % 8 !== 0 || from + bits.length * 8 > BLOCKS_MAX)
    return "bad_field";
  return { ...base, have: { kind: "bits", from, bits } };
}

export function cborOfNotification(notification: Notification): Cbor {
  switch (notification.type) {
    case "PublishImage": {
      const { image, part } = notification;
      return cborMap({ id: fromHex(image), part: part?.part, parts: part?.parts });
    }
    case "Index":
      return cborMap({ id: fromHex(notification.image), data: notification.text });
    case "Follow":
      return cborMap({
        number: notification.number,
        path: notification.path,
        id: fromHex(notification.image),
        timestamp: notification.timestamp,
        signatures: cborOfSignatures(notification.signatures),
        canary: notification.canary && cborOfCanaryPlan(notification.canary),
      });
    case "Epoch":
      return EPOCH_ANNOUNCEMENT.encode(notification);
    case "Compression":
      return cborMap({ level: notification.level });
    case "Unfollow":
      return cborMap({ number: notification.number });
    case "Have":
      return cborOfHave(notification);
    default:
      return cborOfReceipt(notification);
  }
}

function cborOfHave({
  number,
  have,
  isCompressible: compressible,
}: Extract<Notification, { type: "Have" }>): Cbor {
  switch (have.kind) {
    case "whole":
      return cborMap({ number, whole: true, compressible });
    case "bits":
      return cborMap({ number, first: have.from, bits: have.bits, compressible });
    case "blocks":
      return cborMap({ number, blocks: bytesOfBlockNumbers(have.blocks), compressible });
    default:
      return unreachable(have);
  }
}

function cborOfReceipt(
  notification: Extract<Notification, { type: "ReceivedImage" | "AbortedImage" }>,
): Cbor {
  return cborMap({
    id: fromHex(notification.image),
    path: notification.path,
    machine_id: fromHex(notification.machine),
    hostname: notification.hostname,
    forwarded: notification.forwarded,
    hooks: notification.hooks && cborOfHookReport(notification.hooks),
    reason: notification.type === "AbortedImage" ? notification.reason : undefined,
    detail: "detail" in notification ? notification.detail : undefined,
  });
}
