/** State of the search for verified copies, which `replication/anti-entropy/verified-copies.ts` runs for the `/caught-up` probe. */
import type { Address, MonoMs, VPath } from "../../../core/model/ids.ts";

export type CopySurvey = {
  /** For each surveyed path, when a peer was last seen or presumed to serve a verified copy, or null if none does. */
  readonly results: Map<VPath, MonoMs | null>;
  pass: SurveyPass | null;
  nextPassAt: MonoMs;
};

export type SurveyPass = {
  /** The request targets of the batches that remain, as a stack. The last one is being surveyed. */
  readonly targets: string[];
  /** The peers that have not failed to respond in this pass. */
  readonly peers: Set<Address>;
  /** The paths of the current batch for which no verified copy has been found. */
  wanted: Set<VPath>;
  /** The peers to which the current batch has not been sent. */
  unasked: Address[];
  hasFailed: boolean;
  inFlight: number;
  requests: number;
};

export function createCopySurvey(): CopySurvey {
  return { results: new Map(), pass: null, nextPassAt: 0 as MonoMs };
}
