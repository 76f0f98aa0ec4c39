/** CBOR encoding of a canary plan, as embedded in messages and state files. */
import { SIGNATURES_MAX } from "./limits.ts";
import { type Cbor, cborMap } from "./cbor/codec.ts";
import type { CanaryPlan, PresignedRollback } from "../model/canary-plan.ts";
import type { MachineId } from "../model/ids.ts";
import { fromHex, toHex } from "../base/text.ts";
import { readImageId, readCborFields, readUnsigned } from "./cbor/decoders.ts";
import { hexBytes, listOf, scalar, signature, struct } from "./cbor/schema.ts";

/** Limits on the number of steps in a canary plan, and on the total number of servers in them. */
export const STEPS_MAX = 16;
export const CANARIES_MAX = 10_000;

const ROLLBACK = struct<PresignedRollback>({
  image: hexBytes(readImageId),
  timestamp: scalar(readUnsigned),
  signatures: listOf(signature, SIGNATURES_MAX),
});

export function cborOfCanaryPlan({ steps, retreat: rollback }: CanaryPlan): Cbor {
  return cborMap({
    steps: steps.map((machines) => fromHex(machines.join(""))),
    retreat: rollback === null ? null : ROLLBACK.encode(rollback),
  });
}

/** Decodes a canary plan. Returns null if the field is absent, and undefined if it is malformed. */
export function readCanaryPlan(value: unknown): CanaryPlan | null | undefined {
  if (value === undefined || value === null) return null;
  const fields = readCborFields(value);
  const steps = fields?.get("steps");
  const retreat = fields?.get("retreat");
  const rollback = retreat === null ? null : ROLLBACK.decode(retreat);
  if (!Array.isArray(steps) || steps.length > STEPS_MAX || rollback === undefined) return undefined;
  const machines = steps.map(readMachines);
  const isValid = machines.every((step) => step !== null);
  return isValid && machines.flat().length <= CANARIES_MAX
    ? { steps: machines, retreat: rollback }
    : undefined;
}

/** Decodes a byte string of concatenated 16-byte machine IDs. */
function readMachines(value: unknown): readonly MachineId[] | null {
  if (!(value instanceof Uint8Array) || value.length % MACHINE_BYTES !== 0) return null;
  return Array.from({ length: value.length / MACHINE_BYTES }, (_, at) =>
    toHex(value.subarray(at * MACHINE_BYTES, (at + 1) * MACHINE_BYTES)),
  ) as readonly string[] as readonly MachineId[];
}
const MACHINE_BYTES = 16;
