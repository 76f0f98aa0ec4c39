/** `ciruela safe-to-remove`: waits until a cluster no longer depends on some of its servers. */
import { errorResult, okResult } from "../../../kernel/core/base/result.ts";
import { parseEntryPoints } from "../args/hosts.ts";
import { accessOptions, deadlineOption } from "../args/options.ts";
import { defineCommand } from "../command.ts";
import { DEFAULT_STATUSES, SYSEXIT } from "../session/exit-status.ts";
import { withClusterAccess } from "../session/load-credentials.ts";

/** Machine IDs that cannot be host names. The resolver would read a number as an IPv4 address. */
const MACHINE_ID = /^(?:[0-9a-f]{32}|[0-9]+)$/i;

export default defineCommand({
  usage: "[options] SERVER[,SERVER...] [HOST...]",
  options: { ...accessOptions("authenticate to closed clusters with"), deadlineMs: deadlineOption("30min") },
  common: ["--deadline", "--identity", "--json"],
  examples: [
    "ciruela safe-to-remove web1,web2,web3 web4",
    "ciruela safe-to-remove --deadline 0s web3   # check once",
  ],
  remarks: [
    "Remove the SERVERs from peers.txt on every server, including themselves, and keep them running until this command succeeds. It changes nothing, and prints each obstacle once, with its remedy. It warns if conditional changes will depend on one server.",
    "It waits until no remaining server lists a SERVER, no SERVER is a voter, a majority of each directory's voters is voting, and most of the remaining servers that respond have every version that a SERVER has, or a newer one. A version that is deployed during this last wait needs only one remaining copy.",
    "SERVER is a host name, address, machine ID or ID prefix. Once no server lists it, use a name or address that this machine can reach. Without HOST or a project file, the client discovers the cluster through the SERVERs. In a closed cluster, your keys must have read access to every base directory.",
  ],
  statuses: {
    ...DEFAULT_STATUSES,
    [SYSEXIT.ok]: "the servers can be switched off permanently",
    [SYSEXIT.usage]: "an option or host is invalid, or a name does not select one server",
    [SYSEXIT.unreachable]: "no server responded, or a server is too old to report its voters",
    [SYSEXIT.again]:
      "an obstacle remained at the deadline, or a SERVER that is no longer listed does not respond",
    [SYSEXIT.refused]: "your keys may not read every base directory of every server",
  },
  locateHosts(_, words) {
    const args = words.filter((word) => word !== "--");
    return args.length === 0 ? null : { before: args.slice(0, 1), hosts: args.slice(1) };
  },
  parse(_, words) {
    const [list = "", ...hosts] = words.filter((word) => word !== "--");
    const names = [...new Set(list.split(","))];
    if (names.includes(""))
      return errorResult("see_help", "missing required argument SERVER, such as web1 or web1,web2");
    const entryPoints = parseEntryPoints([...hosts, ...names.filter((name) => !MACHINE_ID.test(name))]);
    return entryPoints.ok ? okResult({ names, entryPoints: entryPoints.value }) : entryPoints;
  },
  async run(command, context) {
    const { awaitSafeRemoval } = await import("../workflows/cluster/await-safe-removal.ts");
    return withClusterAccess(command, context, true, () => awaitSafeRemoval(command, context.reporter));
  },
});
