/** Deliberately broken decoders that test the fuzzer itself. It must find the bug in each one. */
import type { FuzzTarget } from "../engine.ts";
import { hexBytes } from "./assertions.ts";
import { mutateCbor } from "../mutators/cbor.ts";

const base: Omit<FuzzTarget, "name" | "about" | "run"> = {
  files: ["test/fuzz/parsers/targets/deliberately-broken.ts"],
  msPerMiB: 50,
  seeds: () => [hexBytes("8301020344000102")],
  mutate: mutateCbor(["key"]),
};

export const plantedCrash: FuzzTarget = {
  ...base,
  name: "planted-crash",
  about: "throws on a two-byte sequence, which coverage feedback finds one byte at a time",
  run(input) {
    if (input[0] === 0xbf) if (input[1] === 0x63) throw new Error("planted");
    return "ok";
  },
};

export const plantedSlow: FuzzTarget = {
  ...base,
  name: "planted-slow",
  about: "takes time quadratic in the input length",
  run(input) {
    let sum = 0;
    for (let a = 0; a < input.length; a++) for (let b = 0; b < a; b += 4) sum ^= input[b] ?? 0;
    return sum === -1 ? "never" : "ok";
  },
};

export const plantedLoop: FuzzTarget = {
  ...base,
  name: "planted-loop",
  about: "hangs when the second byte is 0x9f",
  run(input) {
    for (let at = 1; input[1] === 0x9f; at = 1) if (at > 1) break;
    return "ok";
  },
};
