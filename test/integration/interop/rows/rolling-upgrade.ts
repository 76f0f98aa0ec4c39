/**
 * Interop rows for a cluster in the middle of an upgrade: servers with different features, and servers and clients of
 * the first release.
 *
 * Every server must store the right bytes and receive no message that it does not understand. Servers that share a
 * feature must use it.
 */
import { killServer } from "../harness/faults.ts";
import { requiresOfClient, type InteropRow, requiresOfServers } from "../harness/row.ts";
import { seededBytes, tree, type FixtureTree } from "../fixtures/file-tree.ts";
import { sampleSite } from "../fixtures/sample-trees.ts";
import { expectTrue } from "../harness/assertions.ts";

const PATH = "/site/current";
const LARGE_FILE_BYTES = 6_000_000;
/**
 * Not on a block boundary, and followed by enough data that a server searches for moved blocks instead of fetching
 * them.
 */
const INSERT_OFFSET = 500_001;

const before = seededBytes("a large file", LARGE_FILE_BYTES);
const after = Buffer.concat([
  before.subarray(0, INSERT_OFFSET),
  seededBytes("inserted", 1_000),
  before.subarray(INSERT_OFFSET),
]);
const withLarge = (version: string, large: Buffer): FixtureTree =>
  new Map([...sampleSite(version), ...tree({ "/large": large })]);

const FIRST = withLarge("one", before);
const SECOND = withLarge("two", before);
const INSERTED = withLarge("two", after);

type MixedClusterSpec = Pick<InteropRow, "id" | "title" | "cluster"> & {
  /** The features to disable, by server number. */
  readonly without?: Readonly<Record<number, readonly string[]>>;
  /** The servers that detect moved blocks, and so must fetch little data for an insertion. */
  readonly finders: readonly number[];
  readonly entry: number;
  readonly client?: "first-client";
};

function mixedClusterRow({
  id,
  title,
  cluster,
  without = {},
  finders,
  entry,
  client: program,
}: MixedClusterSpec): InteropRow {
  const hasFirst = cluster.includes("f") || program !== undefined;
  return {
    id,
    title,
    cluster,
    needs: [...requiresOfServers("features"), ...requiresOfClient("features")],
    ...(hasFirst ? { first: true as const } : {}),
    async run(harness) {
      for (const [node, features] of Object.entries(without))
        harness.setup(Number(node)).options = features.flatMap((name) => ["--disable-feature", name]);
      await harness.startAll();
      const more = program === undefined ? {} : { program };
      const replace = async (mode: "append" | "replace", content: FixtureTree): Promise<void> => {
        await harness.upload(mode, content, PATH, harness.hosts(entry), more);
        await harness.waitForImage(PATH, content);
      };
      await replace("append", FIRST);
      await harness.checkpoint("appended");
      await replace("replace", SECOND);
      const fetchedBefore = await Promise.all(finders.map((node) => harness.bytesOf(node, "fetched")));
      await replace("replace", INSERTED);
      for (const [at, node] of finders.entries()) {
        const fetched = (await harness.bytesOf(node, "fetched")) - (fetchedBefore[at] ?? 0);
        expectTrue(
          `server ${node} fetches ${fetched} bytes for an insertion of 1000`,
          fetched < LARGE_FILE_BYTES / 10,
        );
      }
      for (const node of harness.all) {
        const warnings = harness.logOf(node).split("\n").filter(isUnexpectedWarning);
        expectTrue(`server ${node} warns: ${warnings.slice(0, 3).join("\n")}`, warnings.length === 0);
      }
    },
    plant: killServer("appended", cluster.length),
  };
}

/**
 * Warnings that an older server logs in any cluster: it learns of an image before any peer has a block of it, and it
 * exceeds its log rate limit.
 */
const EXPECTED_WARNINGS: readonly string[] = ["download_stalled", "lines_held_back"];

/** Returns true for a log line about a rejected packet, and for any other unexpected warning or error. */
export function isUnexpectedWarning(line: string): boolean {
  const event = /"event":"(\w+)"/.exec(line)?.[1] ?? "";
  return (
    (/"level":"(?:warn|error|fatal)"/.test(line) || event === "packet_refused") &&
    !EXPECTED_WARNINGS.includes(event)
  );
}

export const UPGRADE_ROWS: readonly InteropRow[] = [
  mixedClusterRow({
    id: "mixed-features",
    title: "four servers with different features replicate an image",
    cluster: "soso",
    without: { 2: ["follow"], 3: ["moved-blocks"], 4: ["many-blocks", "follow", "moved-blocks"] },
    finders: [1, 2],
    entry: 1,
  }),
  mixedClusterRow({
    id: "mixed-first-servers",
    title: "two first-release servers and two current servers replicate an image",
    cluster: "sfof",
    finders: [1, 3],
    entry: 1,
  }),
  mixedClusterRow({
    id: "mixed-first-entry",
    title: "the client uploads through a first-release server",
    cluster: "fso",
    finders: [2, 3],
    entry: 1,
  }),
  mixedClusterRow({
    id: "mixed-first-client",
    title: "a first-release client uploads to a cluster of old and current servers",
    cluster: "sof",
    finders: [],
    entry: 1,
    client: "first-client",
  }),
];
