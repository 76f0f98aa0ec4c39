/**
 * All benchmark workloads, in the order in which they run. The slowest is last, so that it gets whatever remains of the
 * time budget.
 */
import type { Group } from "./row.ts";
import { besideRows } from "./rows/beside.ts";
import { closedRows } from "./rows/closed.ts";
import { copyRows } from "./rows/copy.ts";
import { insertionRow } from "./rows/insertion.ts";
import { keysRow } from "./rows/keys.ts";
import { largeRow } from "./rows/large.ts";
import { linesRow } from "./rows/lines.ts";
import { manyRow } from "./rows/many.ts";
import { mountRows } from "./rows/mount.ts";
import { serversRows } from "./rows/servers.ts";
import { smallRows } from "./rows/small.ts";
import { startRows } from "./rows/start.ts";
import { swarmRows } from "./rows/swarm.ts";
import { updateRows } from "./rows/update.ts";

export const GROUPS: readonly Group[] = [
  copyRows,
  updateRows,
  largeRow,
  insertionRow,
  smallRows,
  startRows,
  serversRows,
  swarmRows,
  besideRows,
  keysRow,
  closedRows,
  mountRows,
  linesRow,
  manyRow,
];
