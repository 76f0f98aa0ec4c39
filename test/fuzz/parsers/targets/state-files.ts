/** Fuzz target for the decoders of state files and upload records. */
import type { VPath } from "../../../../kernel/core/model/ids.ts";
import { decodeUploadRecord, encodeUploadRecord } from "../../../../kernel/storage/database/state-files.ts";
import { decodeState, encodeState } from "../../../../kernel/core/wire/files/state-file.ts";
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

const PATH = "/site/app" as VPath;
const DETAILS = new Set([...CBOR_CODES, "not an image with signatures", "damaged"]);

export const state: FuzzTarget = {
  name: "state",
  about: "state and upload record decoders: accept the same inputs, and round-trip",
  files: [
    "kernel/core/wire/cbor/validator.ts",
    "kernel/core/wire/cbor/codec.ts",
    "kernel/core/wire/cbor/schema.ts",
    "kernel/core/wire/cbor/value-codecs.ts",
    "kernel/core/wire/signed-state.ts",
    "kernel/core/wire/files/state-file.ts",
  ],
  msPerMiB: 50,
  seeds() {
    const { valid, invalid } = readTestVectors("state.json") as Record<
      "valid" | "invalid",
      readonly { hex: string }[]
    >;
    const pending = decodeState(hexBytes(valid[0]?.hex ?? ""));
    const ours = pending.ok
      ? [encodeUploadRecord(PATH, pending.value, "ab12", "append"), encodeState(PATH, pending.value)]
      : [];
    return [...valid.map(({ hex }) => hexBytes(hex)), ...invalid.map(({ hex }) => hexBytes(hex)), ...ours];
  },
  mutate: mutateCbor([
    "image",
    "signatures",
    "stage",
    "mode",
    "check",
    "path",
    "/site/app",
    "append",
    "replace",
    "ssh-ed25519",
    "ssh-rsa",
    "ab12",
  ]),
  run(input) {
    const decoded = decodeState(input);
    const pending = decodeUploadRecord(input);
    assertInvariant(
      decoded.ok === (pending !== null),
      "the state and upload record decoders accept the same inputs",
    );
    if (!decoded.ok || pending === null) return assertKnownCode(decoded.ok ? "" : decoded.detail, DETAILS);
    const encoded = encodeState(PATH, decoded.value);
    const again = decodeState(encoded);
    assertInvariant(
      again.ok && sameBytes(encodeState(PATH, again.value), encoded),
      "encoding and decoding round-trip",
    );
    const { stage, mode } = pending;
    if (stage !== null) {
      const record = encodeUploadRecord(PATH, pending.state, stage, mode);
      const read = decodeUploadRecord(record);
      assertInvariant(
        read !== null && read.stage === stage && read.mode === mode,
        "an upload record keeps its stage and mode",
      );
      assertInvariant(
        sameBytes(encodeUploadRecord(PATH, read.state, stage, mode), record),
        "encoding and decoding round-trip",
      );
    }
    return `ok ${sizeBucket(decoded.value.signatures.length)} ${stage === null ? "" : mode}`;
  },
};
