/** The invariants of the wire protocol, the disk format and the kernel's own state. They hold under every fault. */
import type { InvariantFactory } from "../invariant.ts";

export const PROTOCOL_INVARIANTS: readonly InvariantFactory[] = [];
