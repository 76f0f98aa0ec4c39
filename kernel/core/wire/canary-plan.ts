/** CBOR encoding of a canary plan, as embedded in messages and state files. */
import { SIGNATURES_MAX } from "./limits.ts";
import type { CanaryPlan } from "../model/canary-plan.ts";
import type { MachineId } from "../model/ids.ts";
import {
  BAD_FIELD,
  type Codec,
  convert,
  listOf,
  nullable,
  struct,
  where,
  withDefault,
} from "./cbor/schema.ts";
import { bytes, image, signature, unsigned } from "./cbor/value-codecs.ts";
import { fromHex, toHex } from "../base/text.ts";

/** Limits on the number of steps in a canary plan, and on the total number of servers in them. */
export const STEPS_MAX = 16;
const CANARIES_MAX = 10_000;
const MACHINE_BYTES = 16;

const step = convert(bytes, readMachines, (machines) => fromHex(machines.join("")));
const rollback = struct({ image, timestamp: unsigned, signatures: listOf(signature, SIGNATURES_MAX) });

export const CANARY_PLAN: Codec<CanaryPlan> = struct({
  steps: where(listOf(step, STEPS_MAX), (steps) => steps.flat().length <= CANARIES_MAX),
  retreat: withDefault(nullable(rollback), BAD_FIELD),
});

/** Decodes a byte string of concatenated 16-byte machine IDs. */
function readMachines(value: Uint8Array): readonly MachineId[] | null {
  if (value.length % MACHINE_BYTES !== 0) return null;
  return Array.from(
    { length: value.length / MACHINE_BYTES },
    (_, at) => toHex(value.subarray(at * MACHINE_BYTES, (at + 1) * MACHINE_BYTES)) as MachineId,
  );
}
