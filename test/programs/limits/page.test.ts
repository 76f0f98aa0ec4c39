/** Checks the values in `docs/reference/limits.md` against the constants in the source code. */
import { expect, test } from "vitest";
import { DEFAULT_LIMITS } from "../../../kernel/config.ts";
import {
  BLOCKS_MAX,
  DEPTH_MAX,
  ENTRIES_MAX,
  INDEX_BYTES_MAX,
  PATH_BYTES_MAX,
} from "../../../kernel/index/limits.ts";
import { IMAGE_NAME_BYTES_MAX } from "../../../kernel/catalog/image-name.ts";
import { LISTING_ENTRIES_MAX } from "../../../kernel/wire/limits.ts";
import { tableBelow } from "../../reference.ts";
import { readLimits } from "./limits.ts";

const PAGE = "docs/reference/limits.md";
const MIB = 1024 * 1024;

/** Reads an unexported constant from its source file. The value must be a product of integers. */
function valueOf(name: string, file: string): number {
  const found = readLimits().find((each) => each.name === name && each.file === file);
  if (found === undefined) throw new Error(`${file} has no ${name}`);
  return found.value.split("*").reduce((product, factor) => product * Number(factor.replaceAll("_", "")), 1);
}

function shown(value: number, unit = ""): string {
  const digits = String(value).replace(/\B(?=(\d{3})+$)/g, ",");
  return unit === "" ? digits : `${digits} ${unit}`;
}

test.each([
  ["Versions", "Blocks of 32 KiB", shown(BLOCKS_MAX)],
  ["Versions", "Entries (files, directories and links)", shown(ENTRIES_MAX)],
  ["Versions", "Size of the index", shown(INDEX_BYTES_MAX / MIB, "MiB")],
  ["Versions", "Directory depth", shown(DEPTH_MAX)],
  ["Versions", "Length of a path within a version", shown(PATH_BYTES_MAX, "bytes")],
  ["Versions", "Length of the last component of a deployed path", shown(IMAGE_NAME_BYTES_MAX, "bytes")],
  [
    "Versions",
    "Signature time ahead of a server's clock",
    shown(DEFAULT_LIMITS.futureSkewMs / 60_000, "minutes"),
  ],
  ["Servers", "Paths in one base directory", shown(LISTING_ENTRIES_MAX)],
  ["Servers", "Paths in all directories", shown(valueOf("IMAGES_MAX", "kernel/catalog/catalog.ts"))],
  [
    "Servers",
    "Free space kept in reserve",
    shown(valueOf("RESERVE_BYTES_MAX", "kernel/chores/space.ts") / MIB, "MiB"),
  ],
  ["Servers", "Uploads waiting for verification", shown(DEFAULT_LIMITS.pendingUploadsMax)],
  [
    "Servers",
    "Concurrent downloads",
    `${DEFAULT_LIMITS.downloadsInflightMax}, and ${DEFAULT_LIMITS.downloadsPerBaseMax} per`,
  ],
  [
    "Servers",
    "Connections from clients and unlisted servers",
    shown(valueOf("CONNECTIONS_MAX", "adapters/net/websocket.ts")),
  ],
  [
    "Servers",
    "All connections, including HTTP",
    shown(valueOf("CONNECTIONS_MAX", "adapters/net/http-server.ts")),
  ],
  [
    "Servers",
    "All connections, including HTTP",
    shown(valueOf("CONNECTIONS_PER_ADDRESS_MAX", "adapters/net/http-server.ts")),
  ],
  [
    "Servers",
    "Replaced versions that stay readable",
    shown(valueOf("OF_PATH_MAX", "kernel/chores/old-trees.ts")),
  ],
  ["Servers", "Scrub rate", shown((DEFAULT_LIMITS.scrubBlocks * 32) / 1024, "MiB")],
  [
    "Configuration",
    "Servers in a cluster",
    shown(valueOf("PEER_ENTRIES_MAX", "adapters/config/peers-file.ts")),
  ],
  [
    "Configuration",
    "Addresses per name in `peers.txt`",
    shown(valueOf("ADDRESSES_OF_NAME_MAX", "kernel/peer-list.ts")),
  ],
  ["Configuration", "`keep-versions`", shown(valueOf("KEPT_MAX", "adapters/config/image-settings.ts"))],
  ["Configuration", "`num-levels`", shown(valueOf("LEVELS_MAX", "adapters/config/directory-file.ts"))],
  [
    "Configuration",
    "Size of `configs/NAME.yaml`",
    shown(valueOf("OPTIONS_FILE_BYTES_MAX", "adapters/config/options-file.ts") / 1024, "KiB"),
  ],
  [
    "Configuration",
    "Size of `peers.txt`, a key file or a keep list",
    shown(valueOf("FILE_BYTES_MAX", "adapters/config/text-file.ts") / MIB, "MiB"),
  ],
])('the %s table documents "%s" as %s', (heading, limit, value) => {
  const row = tableBelow(PAGE, heading).find(([name]) => name === limit);
  expect(row?.[1]).toMatch(new RegExp(`(^|[^\\d,])${value.replace(/[()]/g, "\\$&")}([^\\d,]|, |$)`));
});

test("documents what happens when each limit is exceeded", () => {
  const rows = ["Versions", "Servers", "Configuration"].flatMap((heading) => tableBelow(PAGE, heading));
  expect(rows.length).toBeGreaterThanOrEqual(20);
  for (const [limit, , past] of rows) expect(past, limit).toMatch(/\w/);
});
