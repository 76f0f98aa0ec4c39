/** The dashboard's view of one server in the cluster. */
import type { ConnectivityError } from "../../../../../kernel/boundary/status/connectivity-errors.ts";
import type { ServerOverview, ServerProblem } from "./response-parser.ts";

export type ServerInfo = {
  /**
   * The server's address. It is empty for the server that serves the dashboard, until that server has found its own
   * address in its peer list.
   */
  readonly address: string;
  readonly name: string;
  readonly state: "unasked" | "answers" | "silent";
  readonly isSelf: boolean;
  /** When the server was last seen, by the clock of the dashboard's own server. */
  readonly lastSeen: number | null;
  readonly overview: ServerOverview | null;
  /** If the server is unreachable, the cause as diagnosed by the dashboard's own server. */
  readonly contact: ConnectivityError;
  /**
   * The server's own problems, root causes first. Reports about an unreachable peer are omitted, since its own row
   * shows that.
   */
  readonly problems: readonly ServerProblem[];
};
