/**
 * Interop rows for feature negotiation: our servers and clients with features disabled, and a client that does not know
 * about features at all.
 */
import { FEATURES } from "../../../../kernel/core/features/feature.ts";
import { RawClient } from "../harness/raw-client.ts";
import { requiresOfClient, type InteropRow, requiresOfServers } from "../harness/row.ts";
import { tree } from "../fixtures/file-tree.ts";
import { sampleSite } from "../fixtures/sample-trees.ts";
import { expectSameJson } from "../harness/assertions.ts";
import { faultHandledByRow } from "../harness/faults.ts";
import { parseFeaturesHeader } from "../../../../kernel/core/features/handshake-header.ts";

const PATH = "/site/current";
const DISABLE_ALL_FEATURES = FEATURES.flatMap((feature) => ["--disable-feature", feature]);
const FEATURES_HEADER = { "ciruela-features": FEATURES.join() };
const BASELINE_REQUESTS = ["GetBlock", "GetIndex"];
const SMALL_FILES = tree(
  Object.fromEntries(
    Array.from({ length: 100 }, (_, at) => [`/d${at % 7}/file-${at}`, `content of ${at}\n`]),
  ),
);

export const FEATURE_ROWS: readonly InteropRow[] = [
  {
    id: "features-mixed",
    title: "a server and a client with all features disabled work with servers that have them",
    cluster: "sos",
    needs: [...requiresOfServers("--disable-feature"), ...requiresOfClient("--disable-feature")],
    async run(harness) {
      // An earlier release refuses to disable a feature that it does not know.
      await harness.start(2);
      const { serverFeatures } = await RawClient.connect(harness, 2, FEATURES_HEADER);
      const known = parseFeaturesHeader(String(serverFeatures));
      await harness.stop(2, "SIGTERM");
      harness.setup(2).options = known.flatMap((feature) => ["--disable-feature", feature]);
      await harness.startAll();
      await harness.upload("append", SMALL_FILES, PATH, harness.hosts(1), { options: DISABLE_ALL_FEATURES });
      await harness.waitForImage(PATH, SMALL_FILES);
      await harness.checkpoint("spread");
      await harness.upload("replace", sampleSite("two"), PATH, harness.hosts(2), { options: ["-t", "20s"] });
      await harness.waitForImage(PATH, sampleSite("two"));
    },
    plant: {
      at: "spread",
      what: "server 3 is killed",
      act: (harness) => harness.stop(3),
      expectedError: /the client exited with status 3|server 3 has/,
    },
  },
  {
    id: "features-baseline",
    title: "a client that offers no features gets no feature header and only the requests of 0.6.12",
    cluster: "so",
    needs: requiresOfServers("features"), // Otherwise the injected fault would have no effect.
    async run(harness) {
      harness.isolateServers();
      await harness.startAll();
      await harness.checkpoint("there");
      for (const node of harness.all) {
        const raw = await RawClient.connect(harness, node, harness.faultInjected ? FEATURES_HEADER : {});
        const requestTypes = () => [...new Set(raw.requests.map(({ type }) => type))].toSorted();
        await raw.upload("AppendDir", { path: PATH, content: SMALL_FILES });
        await harness.until(`server ${node} has ${PATH}`, () =>
          requestTypes().some((type) => !BASELINE_REQUESTS.includes(type))
            ? null
            : harness.findMismatch(node, PATH, SMALL_FILES),
        );
        expectSameJson(`the requests of server ${node}`, requestTypes(), BASELINE_REQUESTS);
        expectSameJson(`the features that server ${node} offers`, raw.serverFeatures, undefined);
      }
    },
    plant: faultHandledByRow("there", "the client offers all features", /the requests of server 1/),
  },
];
