/**
 * The `gossip` command: measures how many gossip rounds it takes until every server learns of a small image and stores
 * it.
 */
import { createCrypto } from "../../world/determinism/cached-crypto.ts";
import { type Histogram, createHistogram } from "../../experiments/performance/histogram.ts";
import { measurePropagation } from "../../experiments/performance/gossip-propagation.ts";
import { kernelCast } from "../../runner/protocols/kernel-protocol.ts";
import { SECOND } from "../../world/hosts/timeline.ts";
import { defineCommand, EXIT, withDefault } from "../command-spec.ts";
import { createFastCrypto } from "../workers/fast-crypto.ts";
import { asList, asSeed, asInteger, SERVERS_MAX } from "../options.ts";
import { type TableColumn, startTable } from "../output/table.ts";

const IMAGES_MAX = 1_000;
const BUCKET_BOUNDS = [0.05, 0.1, 0.2, 0.5, 1, 2, 3, 5, 8];
const MILESTONES = {
  "one knows": "knows",
  "all know": "allKnow",
  "one has it": "has",
  "all have it": "allHave",
} as const;

type GossipRow = {
  readonly servers: number;
  readonly loss: number;
  readonly until: string;
  readonly rounds: Histogram;
};

const COLUMNS: readonly TableColumn<GossipRow>[] = [
  ["servers", 7, ({ servers }) => servers],
  ["loss %", 6, ({ loss }) => loss],
  ["values", 6, ({ rounds }) => rounds.count],
  ["rounds until", 13, ({ until }) => until],
  ...[50, 90, 99].map(
    (at): TableColumn<GossipRow> => [
      `p${at}`,
      6,
      ({ rounds }) => rounds.quantile(at / 100)?.toFixed(2) ?? "-",
    ],
  ),
  ["max", 6, ({ rounds }) => rounds.max?.toFixed(2) ?? "-"],
  ...[...BUCKET_BOUNDS.map((bound) => `<=${bound}`), `>${BUCKET_BOUNDS.at(-1)}`].map(
    (title, at): TableColumn<GossipRow> => [title, 6, ({ rounds }) => rounds.between(BUCKET_BOUNDS)[at] ?? 0],
  ),
];

export const gossip = defineCommand({
  summary: "Measure how fast a small image spreads",
  examples: ["--nodes 3,10,30 --loss 0,5"],
  about: `Measures how many one-second gossip rounds pass between the first server accepting a small image and the other
servers learning of it and storing it. Prints quantiles per server, and per image for the last server.`,
  options: {
    "--nodes": withDefault("3,10,30,100,300,1000", asList(asInteger(2, SERVERS_MAX)), "cluster sizes"),
    "--loss": withDefault(
      "0,1,5,20",
      asList(asInteger(0, 99)),
      "percentage of datagrams lost; connections retransmit instead",
    ),
    "--images": withDefault(
      "10",
      asInteger(1, IMAGES_MAX),
      "images uploaded to each cluster, one after another",
    ),
    "--seeds": withDefault("3", asInteger(1, IMAGES_MAX), "clusters for each size and loss rate"),
    "--seed": withDefault("1", asSeed, "seed of the first cluster"),
  },
  async run({ nodes, loss: losses, images, seeds, seed }) {
    const crypto = createCrypto(await createFastCrypto());
    const print = startTable(COLUMNS);
    let complete = true;
    for (const servers of nodes) {
      for (const loss of losses) {
        const before = process.cpuUsage();
        const spreads = Array.from({ length: seeds }, (_, nth) =>
          measurePropagation({ seed: seed + nth, servers, lossPercent: loss, images }, kernelCast, crypto),
        );
        const { user } = process.cpuUsage(before);
        for (const [until, name] of Object.entries(MILESTONES))
          print({ servers, loss, until, rounds: createHistogram(spreads.flatMap((spread) => spread[name])) });
        const missing = spreads.reduce((sum, each) => sum + each.missing, 0);
        complete &&= missing === 0;
        const note = missing === 0 ? "" : `; ${missing} servers did not get the image within two minutes`;
        process.stderr.write(`${servers} servers, ${loss} %: ${(user / SECOND).toFixed(1)} s CPU${note}\n`);
      }
    }
    return complete ? EXIT.ok : EXIT.failed;
  },
});
