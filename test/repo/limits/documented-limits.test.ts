/** Checks the values in `docs/reference/limits.md` against the constants in the source code. */
import { expect, test } from "vitest";
import { DEFAULT_LIMITS } from "../../../kernel/boundary/config.ts";
import {
  BLOCKS_MAX,
  DEPTH_MAX,
  ENTRIES_MAX,
  INDEX_BYTES_MAX,
  PATH_BYTES_MAX,
} from "../../../kernel/core/index/limits.ts";
import { IMAGE_NAME_BYTES_MAX } from "../../../kernel/reconciliation/image-name.ts";
import { LISTING_ENTRIES_MAX } from "../../../kernel/core/wire/limits.ts";
import { tableBelow } from "../../support/doc-tables.ts";
import { readLimits } from "../../../packaging/manual/extract-limits.ts";

const REFERENCE_DOC = "docs/reference/limits.md";
const MIB = 1024 * 1024;

/** Reads an unexported constant from its source file. The value must be a product of integers. */
function valueOf(name: string, file: string): number {
  const found = readLimits().find((each) => each.name === name && each.file === file);
  if (found === undefined) throw new Error(`${file} has no ${name}`);
  return found.value.split("*").reduce((product, factor) => product * Number(factor.replaceAll("_", "")), 1);
}

function formatNumber(value: number, unit = ""): string {
  const digits = String(value).replace(/\B(?=(\d{3})+$)/g, ",");
  return unit === "" ? digits : `${digits} ${unit}`;
}

test.each([
  ["Versions", "Blocks, of either size", formatNumber(BLOCKS_MAX)],
  ["Versions", "Entries (files, directories and links)", formatNumber(ENTRIES_MAX)],
  ["Versions", "Size of the index", formatNumber(INDEX_BYTES_MAX / MIB, "MiB")],
  ["Versions", "Directory depth", formatNumber(DEPTH_MAX)],
  ["Versions", "Length of a path within a version", formatNumber(PATH_BYTES_MAX, "bytes")],
  [
    "Versions",
    "Length of the last component of a deployed path",
    formatNumber(IMAGE_NAME_BYTES_MAX, "bytes"),
  ],
  [
    "Versions",
    "Signature time ahead of a server's clock",
    formatNumber(DEFAULT_LIMITS.futureSkewMs / 60_000, "minutes"),
  ],
  ["Servers", "Paths in one base directory", formatNumber(LISTING_ENTRIES_MAX)],
  [
    "Servers",
    "Paths in all directories",
    formatNumber(valueOf("IMAGES_MAX", "kernel/reconciliation/catalog.ts")),
  ],
  [
    "Servers",
    "Free space kept in reserve",
    formatNumber(
      valueOf("RESERVE_BYTES_MAX", "kernel/server/maintenance/space/free-space-monitor.ts") / MIB,
      "MiB",
    ),
  ],
  ["Servers", "Watching connections", formatNumber(DEFAULT_LIMITS.watchersMax)],
  ["Servers", "Uploads waiting for verification", formatNumber(DEFAULT_LIMITS.pendingUploadsMax)],
  [
    "Servers",
    "Concurrent downloads",
    `${DEFAULT_LIMITS.downloadsInflightMax}, and ${DEFAULT_LIMITS.downloadsPerBaseMax} per`,
  ],
  [
    "Servers",
    "Connections from clients and unlisted servers",
    formatNumber(valueOf("CONNECTIONS_MAX", "adapters/net/websocket/transport.ts")),
  ],
  [
    "Servers",
    "All connections, including HTTP",
    formatNumber(valueOf("CONNECTIONS_MAX", "adapters/net/http/http-server.ts")),
  ],
  [
    "Servers",
    "All connections, including HTTP",
    formatNumber(valueOf("CONNECTIONS_PER_ADDRESS_MAX", "adapters/net/http/http-server.ts")),
  ],
  [
    "Servers",
    "Replaced versions that stay readable",
    formatNumber(valueOf("OLD_TREES_PER_PATH_MAX", "kernel/server/maintenance/gc/deferred-deletion.ts")),
  ],
  ["Servers", "Scrub rate", formatNumber((DEFAULT_LIMITS.scrubBlocks * 32) / 1024, "MiB")],
  [
    "Configuration",
    "Servers in a cluster",
    formatNumber(valueOf("PEER_ENTRIES_MAX", "adapters/daemon/config/peers-file.ts")),
  ],
  [
    "Configuration",
    "Addresses per name in `peers.txt`",
    formatNumber(valueOf("ADDRESSES_PER_NAME_MAX", "kernel/gossip/peer-list.ts")),
  ],
  [
    "Configuration",
    "`keep-versions`",
    formatNumber(valueOf("RETAINED_VERSIONS_MAX", "adapters/daemon/config/image-settings.ts")),
  ],
  [
    "Configuration",
    "`num-levels`",
    formatNumber(valueOf("LEVELS_MAX", "adapters/daemon/config/directory-file.ts")),
  ],
  [
    "Configuration",
    "Size of `configs/NAME.yaml`",
    formatNumber(valueOf("OPTIONS_FILE_BYTES_MAX", "adapters/config/yaml-options.ts") / 1024, "KiB"),
  ],
  [
    "Configuration",
    "Size of `peers.txt`, a key file or a keep list",
    formatNumber(valueOf("TEXT_FILE_BYTES_MAX", "adapters/config/text-file.ts") / MIB, "MiB"),
  ],
])('the %s table documents "%s" as %s', (heading, limit, value) => {
  const row = tableBelow(REFERENCE_DOC, heading).find(([name]) => name === limit);
  expect(row?.[1]).toMatch(new RegExp(`(^|[^\\d,])${value.replace(/[()]/g, "\\$&")}([^\\d,]|, |$)`));
});

test("documents what happens when each limit is exceeded", () => {
  const rows = ["Versions", "Servers", "Configuration"].flatMap((heading) =>
    tableBelow(REFERENCE_DOC, heading),
  );
  expect(rows.length).toBeGreaterThanOrEqual(20);
  for (const [limit, , whenExceeded] of rows) expect(whenExceeded, limit).toMatch(/\w/);
});
