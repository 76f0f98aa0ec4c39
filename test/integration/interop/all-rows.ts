/** The list of all interop rows (test cases). The slowest come first, so that they run in parallel with the others. */
import type { InteropRow } from "./harness/row.ts";
import { LEGACY_HAZARD_ROWS } from "./rows/legacy-hazards.ts";
import { AUTO_CLEAN_ROWS } from "./rows/auto-clean.ts";
import { DATABASE_ROWS } from "./rows/database-handover.ts";
import { FEATURE_ROWS } from "./rows/feature-negotiation.ts";
import { EDIT_ROWS } from "./rows/edit-and-put-file.ts";
import { GOSSIP_ROWS } from "./rows/gossip.ts";
import { CATCH_UP_ROWS } from "./rows/catch-up.ts";
import { LAST_RELEASE_ROWS } from "./rows/last-release.ts";
import { UPGRADE_ROWS } from "./rows/rolling-upgrade.ts";
import { STATUS_PAGE_ROWS } from "./rows/status-pages.ts";
import { REJECTION_ROWS } from "./rows/upload-rejections.ts";
import { CANCELLATION_ROWS } from "./rows/cancelled-downloads.ts";
import { CLIENT_OPTION_ROWS } from "./rows/client-options.ts";
import { UPLOAD_MODE_ROWS } from "./rows/upload-modes.ts";
import { WIRE_PROTOCOL_ROWS } from "./rows/wire-protocol.ts";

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
  ...LAST_RELEASE_ROWS,
  ...LEGACY_HAZARD_ROWS,
];
