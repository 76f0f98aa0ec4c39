/** The list of all interop rows (test cases). The slowest come first, so that they run in parallel with the others. */
import type { Row } from "./row.ts";
import { BESIDE } from "./rows-beside.ts";
import { CLEANUPS } from "./rows-cleanup.ts";
import { DATABASES } from "./rows-database.ts";
import { FEATURE_ROWS } from "./rows-features.ts";
import { FILES } from "./rows-file.ts";
import { GOSSIPS } from "./rows-gossip.ts";
import { JOINS } from "./rows-join.ts";
import { MIXED } from "./rows-mixed.ts";
import { PAGES } from "./rows-page.ts";
import { REFUSALS } from "./rows-refusal.ts";
import { STOPS } from "./rows-stop.ts";
import { SYNCS } from "./rows-sync.ts";
import { UPLOADS } from "./rows-upload.ts";
import { WIRES } from "./rows-wire.ts";

export const ROWS: readonly Row[] = [
  ...STOPS,
  ...CLEANUPS,
  ...UPLOADS,
  ...SYNCS,
  ...FILES,
  ...JOINS,
  ...REFUSALS,
  ...DATABASES,
  ...PAGES,
  ...WIRES,
  ...GOSSIPS,
  ...FEATURE_ROWS,
  ...MIXED,
  ...BESIDE,
];
