/** The list of all interop rows (test cases). The slowest come first, so that they run in parallel with the others. */
import type { InteropRow } from "./row.ts";
import { LEGACY_HAZARD_ROWS } from "./rows-beside.ts";
import { AUTO_CLEAN_ROWS } from "./rows-cleanup.ts";
import { DATABASE_ROWS } from "./rows-database.ts";
import { FEATURE_ROWS } from "./rows-features.ts";
import { EDIT_ROWS } from "./rows-file.ts";
import { GOSSIP_ROWS } from "./rows-gossip.ts";
import { CATCH_UP_ROWS } from "./rows-join.ts";
import { UPGRADE_ROWS } from "./rows-mixed.ts";
import { STATUS_PAGE_ROWS } from "./rows-page.ts";
import { REJECTION_ROWS } from "./rows-refusal.ts";
import { CANCELLATION_ROWS } from "./rows-stop.ts";
import { CLIENT_OPTION_ROWS } from "./rows-sync.ts";
import { UPLOAD_MODE_ROWS } from "./rows-upload.ts";
import { WIRE_PROTOCOL_ROWS } from "./rows-wire.ts";

export const ROWS: readonly InteropRow[] = [
  ...CANCELLATION_ROWS,
  ...AUTO_CLEAN_ROWS,
  ...UPLOAD_MODE_ROWS,
  ...CLIENT_OPTION_ROWS,
  ...EDIT_ROWS,
  ...CATCH_UP_ROWS,
  ...REJECTION_ROWS,
  ...DATABASE_ROWS,
  ...STATUS_PAGE_ROWS,
  ...WIRE_PROTOCOL_ROWS,
  ...GOSSIP_ROWS,
  ...FEATURE_ROWS,
  ...UPGRADE_ROWS,
  ...LEGACY_HAZARD_ROWS,
];
