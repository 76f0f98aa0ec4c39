/**
 * Interop rows for a cluster in the middle of an upgrade: servers with different features, and servers and clients of
 * the first release.
 *
 * Every server must store the right bytes and receive no message that it does not understand. Servers that share a
 * feature must use it.
 */
import { killed } from "./faults.ts";
import { client, type Row, servers } from "./row.ts";
import { noise, tree, type Tree } from "./tree.ts";
import { site } from "./trees.ts";
import { holds } from "./wrong.ts";

const PATH = "/site/current";
const LARGE = 6_000_000;
/**
 * Not on a block boundary, and followed by enough data that a server searches for moved blocks instead of fetching
 * them.
 */
const PLACE = 500_001;

const before = noise("a large file", LARGE);
const after = Buffer.concat([before.subarray(0, PLACE), noise("inserted", 1_000), before.subarray(PLACE)]);
const withLarge = (version: string, large: Buffer): Tree =>
  new Map([...site(version), ...tree({ "/large": large })]);

const FIRST = withLarge("one", before);
const SECOND = withLarge("two", before);
const INSERTED = withLarge("two", after);

type Mix = Pick<Row, "id" | "title" | "cluster"> & {
  /** The features to disable, by server number. */
  readonly without?: Readonly<Record<number, readonly string[]>>;
  /** The servers that detect moved blocks, and so must fetch little data for an insertion. */
  readonly finders: readonly number[];
  readonly entry: number;
  readonly client?: "first-client";
};

function mixed({ id, title, cluster, without = {}, finders, entry, client: program }: Mix): Row {
  const hasFirst = cluster.includes("f") || program !== undefined;
  return {
    id,
    title,
    cluster,
    needs: [...servers("features"), ...client("features")],
    ...(hasFirst ? { first: true as const } : {}),
    async run(scene) {
      for (const [node, features] of Object.entries(without))
        scene.setup(Number(node)).options = features.flatMap((name) => ["--disable-feature", name]);
      await scene.startAll();
      const more = program === undefined ? {} : { program };
      const replace = async (mode: "append" | "replace", content: Tree): Promise<void> => {
        await scene.upload(mode, content, PATH, scene.hosts(entry), more);
        await scene.waitForImage(PATH, content);
      };
      await replace("append", FIRST);
      await scene.checkpoint("appended");
      await replace("replace", SECOND);
      const had = await Promise.all(finders.map((node) => scene.bytesOf(node, "fetched")));
      await replace("replace", INSERTED);
      for (const [at, node] of finders.entries()) {
        const fetched = (await scene.bytesOf(node, "fetched")) - (had[at] ?? 0);
        holds(`server ${node} fetches ${fetched} bytes for an insertion of 1000`, fetched < LARGE / 10);
      }
      for (const node of scene.all) {
        const strange = scene.logOf(node).split("\n").filter(isStrange);
        holds(`server ${node} warns: ${strange.slice(0, 3).join("\n")}`, strange.length === 0);
      }
    },
    plant: killed("appended", cluster.length),
  };
}

/**
 * Warnings that an older server logs in any cluster: it learns of an image before any peer has a block of it, and it
 * exceeds its log rate limit.
 */
const USUAL: readonly string[] = ["download_stalled", "lines_held_back"];

/** Returns true for a log line about a rejected packet, and for any other unexpected warning or error. */
function isStrange(line: string): boolean {
  const event = /"event":"(\w+)"/.exec(line)?.[1] ?? "";
  return (
    (/"level":"(?:warn|error|fatal)"/.test(line) || event === "packet_refused") && !USUAL.includes(event)
  );
}

export const MIXED: readonly Row[] = [
  mixed({
    id: "mixed-features",
    title: "four servers with different features replicate an image",
    cluster: "soso",
    without: { 2: ["follow"], 3: ["moved-blocks"], 4: ["many-blocks", "follow", "moved-blocks"] },
    finders: [1, 2],
    entry: 1,
  }),
  mixed({
    id: "mixed-first-servers",
    title: "two first-release servers and two current servers replicate an image",
    cluster: "sfof",
    finders: [1, 3],
    entry: 1,
  }),
  mixed({
    id: "mixed-first-entry",
    title: "the client uploads through a first-release server",
    cluster: "fso",
    finders: [2, 3],
    entry: 1,
  }),
  mixed({
    id: "mixed-first-client",
    title: "a first-release client uploads to a cluster of old and current servers",
    cluster: "sof",
    finders: [],
    entry: 1,
    client: "first-client",
  }),
];
