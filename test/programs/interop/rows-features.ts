/**
 * Interop rows for feature negotiation: our servers and clients with features disabled, and a client that does not know
 * about features at all.
 */
import { FEATURES } from "../../../kernel/features/feature.ts";
import { RawClient } from "./raw-client.ts";
import { client, type Row, servers } from "./row.ts";
import { tree } from "./tree.ts";
import { site } from "./trees.ts";
import { same } from "./wrong.ts";
import { otherwise } from "./faults.ts";

const PATH = "/site/current";
const WITHOUT = FEATURES.flatMap((feature) => ["--disable-feature", feature]);
const OFFER = { "ciruela-features": FEATURES.join() };
const BASELINE = ["GetBlock", "GetIndex"];
const SMALL_FILES = tree(
  Object.fromEntries(
    Array.from({ length: 100 }, (_, at) => [`/d${at % 7}/file-${at}`, `content of ${at}\n`]),
  ),
);

export const FEATURE_ROWS: readonly Row[] = [
  {
    id: "features-mixed",
    title: "a server and a client with all features disabled work with servers that have them",
    cluster: "sos",
    needs: [...servers("--disable-feature"), ...client("--disable-feature")],
    async run(scene) {
      scene.setup(2).options = WITHOUT;
      await scene.startAll();
      await scene.upload("append", SMALL_FILES, PATH, scene.hosts(1), { options: WITHOUT });
      await scene.waitForImage(PATH, SMALL_FILES);
      await scene.checkpoint("spread");
      await scene.upload("replace", site("two"), PATH, scene.hosts(2), { options: ["-t", "20s"] });
      await scene.waitForImage(PATH, site("two"));
    },
    plant: {
      at: "spread",
      what: "server 3 is killed",
      act: (scene) => scene.stop(3),
      expectedError: /the client ended with 3|server 3 has/,
    },
  },
  {
    id: "features-baseline",
    title: "a client that offers no features gets no feature header and only the requests of 0.6.12",
    cluster: "so",
    needs: servers("features"), // Otherwise the injected fault would have no effect.
    async run(scene) {
      scene.isolateServers();
      await scene.startAll();
      await scene.checkpoint("there");
      for (const node of scene.all) {
        const raw = await RawClient.connect(scene, node, scene.faultInjected ? OFFER : {});
        const questions = () => [...new Set(raw.requests.map(({ type }) => type))].toSorted();
        await raw.upload("AppendDir", { path: PATH, content: SMALL_FILES });
        await scene.until(`server ${node} has ${PATH}`, () =>
          questions().some((type) => !BASELINE.includes(type)) ? null : scene.findMismatch(node, PATH, SMALL_FILES),
        );
        same(`what server ${node} asks`, questions(), BASELINE);
        same(`what server ${node} offers`, raw.serverFeatures, undefined);
      }
    },
    plant: otherwise("there", "the client offers all features", /what server 1 asks/),
  },
];
