/** Why an upload is still waiting for a server. The names are frozen: `--json` prints them as `cause`. */
export const WAIT_CAUSES = [
  "unreachable", // it does not respond to status requests
  "no_response", // the upload request has had no response
  "fetching",
  "no_source", // it is missing blocks, and knows no client or server that has them
  "check", // its `check` hook is running
  "canary", // it waits for the servers of an earlier canary step
  "after", // its `after` hook is running or queued
  "unconfirmed", // there is a receipt, but `--confirm` has had no confirmation
  "pending", // there is no receipt, and no cause is known
] as const;

export type WaitCause = (typeof WAIT_CAUSES)[number];
