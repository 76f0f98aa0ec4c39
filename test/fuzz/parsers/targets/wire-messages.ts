/** Fuzz targets for the decoders of WebSocket frames and gossip datagrams. */
import { decodeFrame, encodeFrame } from "../../../../kernel/core/wire/messages/frame-codec.ts";
import { decodePacket, encodePacket } from "../../../../kernel/core/wire/packets/packet-codec.ts";
import type {
  Message,
  Request,
  ResponseMessage,
} from "../../../../kernel/core/wire/messages/message-types.ts";
import type { FuzzTarget } from "../engine.ts";
import {
  CBOR_CODES,
  hexBytes,
  assertInvariant,
  assertKnownCode,
  sizeBucket,
  sameBytes,
  readTestVectors,
} from "./assertions.ts";
import { mutateCbor } from "../mutators/cbor.ts";

const FRAME_CODES = new Set([
  ...CBOR_CODES,
  "unknown_message",
  "bad_path",
  "bad_field",
  "too_many_entries",
  "too_many_signatures",
]);
const PACKET_CODES = new Set([...CBOR_CODES, "packet_too_large", "bad_field", "unknown_message"]);
const FILES = ["kernel/core/wire/cbor/"];
const STREAM = Uint8Array.of(1, 2, 3);
const ENCODING = { heldMs: 7, decompressedBytes: 1_000 };
const COMPRESSION_MESSAGES: readonly Message[] = [
  {
    kind: "response",
    id: 1,
    response: { type: "GetBlocks", given: Uint8Array.of(1), data: STREAM },
    encoding: ENCODING,
  },
  { kind: "response", id: 2, response: { type: "GetIndex", data: STREAM }, encoding: ENCODING },
  { kind: "notification", notification: { type: "Compression", level: 2 } },
];

export const frames: FuzzTarget = {
  name: "frames",
  about: "decodeFrame: returns a message or an error code, with the ID if it is readable, and round-trips",
  files: [
    ...FILES,
    "kernel/core/wire/messages/frame-codec.ts",
    "kernel/core/wire/messages/message-types.ts",
    "kernel/core/wire/compression.ts",
  ],
  msPerMiB: 50,
  seeds() {
    const { messages } = readTestVectors("wire.json") as { messages: readonly { hex: string }[] };
    return [...messages.map(({ hex }) => hexBytes(hex)), ...COMPRESSION_MESSAGES.map(encodeFrame)];
  },
  mutate: mutateCbor(
    [
      "AppendDir",
      "ReplaceDir",
      "GetIndex",
      "GetIndexAt",
      "GetBlock",
      "GetBaseDir",
      "Error",
      "PublishImage",
    ].concat(
      [
        "ReceivedImage",
        "AbortedImage",
        "path",
        "image",
        "timestamp",
        "signatures",
        "old_image",
        "id",
        "hint",
      ],
      [
        "hash",
        "data",
        "accepted",
        "reject_reason",
        "hosts",
        "dirs",
        "config_hash",
        "keep_list_hash",
        "machine_id",
      ],
      [
        "hostname",
        "forwarded",
        "reason",
        "ssh-ed25519",
        "ssh-rsa",
        "GetTimes",
        "from",
        "Compression",
        "level",
        "length",
        "held",
      ],
      ["GetAnchors", "GetPieceSums", "GetPieces", "ranges", "size", "limit"],
    ),
  ),
  run(input) {
    const decoded = decodeFrame(input);
    if (!decoded.ok) {
      assertInvariant(decoded.detail.length <= 256, "an error detail has at most 256 characters");
      return `${assertKnownCode(decoded.code, FRAME_CODES)} ${decoded.about?.kind ?? ""}`;
    }
    const { message } = decoded;
    if (message.kind === "request") checkRequestFields(message.request);
    if (message.kind === "response") checkDeclaredLength(message);
    const encoded = encodeFrame(message);
    const again = decodeFrame(encoded);
    assertInvariant(again.ok, "an encoded message can be decoded");
    assertInvariant(sameBytes(encodeFrame(again.message), encoded), "encoding and decoding round-trip");
    const type =
      message.kind === "request"
        ? message.request.type
        : message.kind === "response"
          ? message.response.type
          : message.notification.type;
    return `ok ${message.kind} ${type} ${sizeBucket(encoded.length)}`;
  },
};

const ID = /^[0-9a-f]{64}$/;
const PATH = /^(\/[^/\0]+)+$/;

/**
 * Validates the fields of a request independently, because a round trip cannot detect a parser that is consistently too
 * lenient.
 */
function checkRequestFields(request: Request): void {
  if (request.type !== "AppendDir" && request.type !== "ReplaceDir") return;
  assertInvariant(PATH.test(request.path), "a path is normalised");
  assertInvariant(ID.test(request.image), "an image id is 32 bytes");
  assertInvariant(
    Number.isSafeInteger(request.timestamp) && request.timestamp >= 0,
    "a timestamp is a number",
  );
  assertInvariant(request.signatures.length <= 16, "a request has at most 16 signatures");
  for (const signature of request.signatures)
    assertInvariant(signature.length === 64, "a signature is 64 bytes");
}

/** Checks that the decoder limits how much memory a compressed response can make us allocate. */
function checkDeclaredLength({ response, encoding }: ResponseMessage): void {
  const length = encoding?.decompressedBytes ?? null;
  if (length === null) return;
  const mibMax = response.type.startsWith("GetIndex") ? 101 : 1;
  assertInvariant(
    Number.isInteger(length) && length > 0 && length <= mibMax * 2 ** 20,
    "a declared length is bounded",
  );
}

export const gossip: FuzzTarget = {
  name: "gossip",
  about: "decodePacket: returns a packet or an error code, and round-trips",
  files: [...FILES, "kernel/core/wire/packets/packet-codec.ts"],
  msPerMiB: 50,
  seeds() {
    const { packets } = readTestVectors("gossip.json") as { packets: readonly { hex: string }[] };
    return packets.map(({ hex }) => hexBytes(hex));
  },
  mutate: mutateCbor(
    ["machine_id", "your_config", "message", "BaseDirs", "Downloading", "Reconcile", "Complete"].concat(
      [
        "CompleteAck",
        "ConfigSync",
        "in_progress",
        "watching",
        "deleted",
        "base_dirs",
        "complete",
        "path",
        "paths",
      ],
      ["image", "mask", "source", "watches", "hash", "0".repeat(32), "a".repeat(64)],
    ),
  ),
  run(input) {
    const decoded = decodePacket(input);
    if (!decoded.ok) return assertKnownCode(decoded.code, PACKET_CODES);
    const encoded = encodePacket(decoded.value);
    const again = decodePacket(encoded);
    assertInvariant(again.ok, "an encoded message can be decoded");
    assertInvariant(sameBytes(encodePacket(again.value), encoded), "encoding and decoding round-trip");
    return `ok ${decoded.value.message.type} ${sizeBucket(encoded.length)}`;
  },
};
