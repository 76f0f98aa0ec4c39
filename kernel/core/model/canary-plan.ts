/**
 * The plan of a canary release: which servers try a version first, and which image to roll back to if it fails on one
 * of them.
 */
import type { ImageId, MachineId } from "./ids.ts";

export type CanaryPlan = {
  /** The servers in each canary step. Servers that appear in no step form an implicit last step. */
  readonly steps: readonly (readonly MachineId[])[];
  /**
   * The pre-signed rollback to the previous image, or null if the path was empty. The wire format calls it `retreat`.
   */
  readonly retreat: PresignedRollback | null;
};
/**
 * The previous image, signed in advance with a timestamp just after that of the canary version so that it supersedes
 * it.
 */
export type PresignedRollback = {
  readonly image: ImageId;
  /** Signing time, in milliseconds since the Unix epoch. */
  readonly timestamp: number;
  readonly signatures: readonly Uint8Array[];
};
