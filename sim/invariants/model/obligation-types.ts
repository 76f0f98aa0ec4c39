/** The types of the reference model's rules with a deadline. `obligations.ts` lists and checks the rules. */
import type { ConnId } from "../../../kernel/core/model/ids.ts";
import type { Host } from "../../world/hosts/host-types.ts";
import type { ViolationCode } from "../black-box/violation.ts";

/** The model's observations of one server process. */
export type Observations = {
  /** The user keys that each open connection has proved. */
  readonly userKeys: Map<ConnId, readonly string[]>;
  /** The number of disk requests that have completed or reported progress. */
  diskProgress: number;
  /** The number of downloads started, plus the disk requests that have written their data. */
  downloadProgress: number;
  /** By path: the last download that the server started, and whether it has aborted it. */
  readonly downloads: Map<string, { readonly image: string; readonly timestamp: number; isAborted: boolean }>;
  /** For how many milliseconds each obligation has been open, by description. */
  openMs: ReadonlyMap<string, number>;
  polledAt: number;
};

export type Obligation = {
  readonly code: ViolationCode;
  /** The deadline, not counting the gossip round in which the server acts. */
  readonly withinMs: number;
  /** Describes the open obligations. A changed description restarts the deadline. */
  readonly open: (host: Host, observed: Observations) => readonly string[];
  /** Returns true if the server has met an obligation whose cause persists. Called only at the deadline. */
  readonly isMet?: (host: Host) => boolean;
};
