/** The invariants of the wire protocol, the disk format and the kernel's own state. They hold under every fault. */
import type { InvariantFactory } from "../invariant.ts";
import { accountedPaths } from "./accounted-paths.ts";
import { truthfulBehindMetric } from "./behind-metric.ts";
import { balancedBooks } from "./books.ts";
import { currentClientKeys } from "./client-keys.ts";
import { durableDatabase } from "./database.ts";
import { noLeftovers } from "./leftovers.ts";
import { foundedErrors } from "./logged-errors.ts";
import { correctMessages } from "./messages.ts";
import { reportedDrift } from "./missed-config.ts";
import { adoptedTimes } from "./peer-times.ts";
import { watchModifiedFiles } from "./preconditions.ts";
import { truthfulProbes } from "./probe-results.ts";
import { immutableFiles } from "./published-files.ts";
import { truthfulVersions } from "./reported-versions.ts";
import { limitedTraffic } from "./traffic-limits.ts";
import { minimalTransfers } from "./transfers.ts";
import { consistentReports } from "./upload-reports.ts";
import { durableVotes } from "./votes.ts";
import { truthfulOutput } from "./truthful-output.ts";
import { faithfulWatchers } from "./watch-reports.ts";
import { withheldLargeBlocks } from "./large-blocks.ts";

export const PROTOCOL_INVARIANTS: readonly InvariantFactory[] = [
  watchModifiedFiles,
  durableDatabase,
  noLeftovers,
  accountedPaths,
  foundedErrors,
  correctMessages,
  withheldLargeBlocks,
  immutableFiles,
  adoptedTimes,
  limitedTraffic,
  minimalTransfers,
  consistentReports,
  truthfulOutput,
  durableVotes,
  faithfulWatchers,
  truthfulVersions,
  truthfulProbes,
  truthfulBehindMetric,
  currentClientKeys,
  reportedDrift,
  balancedBooks,
];
