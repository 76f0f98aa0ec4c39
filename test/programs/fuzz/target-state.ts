/** Fuzz target for the decoders of state files and upload records. */
import type { VPath } from "../../../kernel/ids.ts";
import { decodePromise, encodePromise } from "../../../kernel/storage/promise.ts";
import { decodeState, encodeState } from "../../../kernel/wire/state-file.ts";
import type { Target } from "./engine.ts";
import { CBOR_CODES, hexBytes, hold, known, roughly, sameBytes, vectors } from "./laws.ts";
import { mutateCbor } from "./mutate-cbor.ts";

const PATH = "/site/app" as VPath;
const DETAILS = new Set([...CBOR_CODES, "not an image with signatures", "damaged"]);

export const state: Target = {
  name: "state",
  about:
    "decodeState, decodePromise: a state or none; both agree on which; written and read again it is the same",
  files: ["kernel/wire/guard.ts", "kernel/wire/cbor.ts", "kernel/wire/shape.ts", "kernel/wire/state-file.ts"],
  msPerMiB: 50,
  seeds() {
    const { valid, invalid } = vectors("state.json") as Record<
      "valid" | "invalid",
      readonly { hex: string }[]
    >;
    const promised = decodeState(hexBytes(valid[0]?.hex ?? ""));
    const ours = promised.ok
      ? [encodePromise(PATH, promised.value, "ab12", "append"), encodeState(PATH, promised.value)]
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
    const promised = decodePromise(input);
    hold(decoded.ok === (promised !== null), "the state and upload record decoders accept the same inputs");
    if (!decoded.ok || promised === null) return known(decoded.ok ? "" : decoded.detail, DETAILS);
    const printed = encodeState(PATH, decoded.value);
    const again = decodeState(printed);
    hold(again.ok && sameBytes(encodeState(PATH, again.value), printed), "encoding and decoding round-trip");
    const { stage, mode } = promised;
    if (stage !== null) {
      const promise = encodePromise(PATH, promised.state, stage, mode);
      const read = decodePromise(promise);
      hold(
        read !== null && read.stage === stage && read.mode === mode,
        "an upload record keeps its stage and mode",
      );
      hold(
        sameBytes(encodePromise(PATH, read.state, stage, mode), promise),
        "encoding and decoding round-trip",
      );
    }
    return `ok ${roughly(decoded.value.signatures.length)} ${stage === null ? "" : mode}`;
  },
};
