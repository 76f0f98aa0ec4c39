/** The sources of the responses that do not come from the page queue. HTTP and multiplexed connections share them. */
import type { MachineId } from "../../../kernel/core/model/ids.ts";
import type { Health } from "../../../kernel/server/monitoring/status/status.ts";
import type { PublicKey } from "../../../kernel/signatures/public-key.ts";

/** `body` is JSON if the status is 200, and plain text otherwise. */
export type RelayReply = { readonly status: number; readonly body: string };

/**
 * Relays one request. The caller must call the returned function once, when the reply is sent or the client
 * disconnects.
 */
export type StatusRelay = (
  userKeys: readonly PublicKey[] | null,
  url: string,
  reply: (reply: RelayReply) => void,
) => () => void;

export type PageSources = {
  /** Returns the time for the `Date` response header, in milliseconds since the Unix epoch. */
  readonly wall?: () => number;
  /** Returns the health check response for this target, or null if it is not a health endpoint. */
  readonly health?: (path: string) => Health | null;
  /**
   * Serves `/relay/`. Clients recognise a relay by the machine ID in its responses, so both are configured together.
   */
  readonly relay?: { readonly machine: MachineId; readonly forward: StatusRelay };
};
