/**
 * Interop rows for the upgrade from the last release. Its client and library work with current servers, and the current ones
 * with its servers, in open and in closed clusters.
 */
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { COMPILED_ADAPTERS } from "../../../support/ensure-built.ts";
import { spawnProcess } from "../../../support/rig/child-processes.ts";
import { parseJsonRows } from "../../../support/rig/cluster-rig.ts";
import { expectSameJson, expectTrue, failRow } from "../harness/assertions.ts";
import { lastRelease } from "../harness/build-old-release.ts";
import { faultHandledByRow } from "../harness/faults.ts";
import type { InteropHarness } from "../harness/interop-harness.ts";
import { type InteropRow, requiresOfClient, requiresOfServers } from "../harness/row.ts";
import { tree } from "../fixtures/file-tree.ts";
import { isUnexpectedWarning } from "./rolling-upgrade.ts";

const PATH = "/site/flags";

type Pairing = {
  readonly id: string;
  readonly title: string;
  /** Server 1 is the entry point. */
  readonly cluster: string;
  readonly isLastClient: boolean;
};

const PAIRINGS: readonly Pairing[] = [
  {
    id: "client",
    title: "the last release's client uses current servers",
    cluster: "sso",
    isLastClient: true,
  },
  { id: "servers", title: "the client uses the last release's servers", cluster: "lll", isLastClient: false },
  {
    id: "entry",
    title: "the client enters through a server of the last release",
    cluster: "lso",
    isLastClient: false,
  },
  { id: "peers", title: "the client finds peers of the last release", cluster: "sll", isLastClient: false },
];

/** Prints each version that `watch` reports, and increments the counter from 10 to 12 in response. */
const LIBRARY_PROGRAM = `
const [library, options, path] = process.argv.slice(1);
require(library).connect(JSON.parse(options)).then(async (cluster) => {
  for await (const _ of cluster.watch(path)) {
    const count = await cluster.read(path, "count");
    console.log("saw " + count);
    if (count === "10") await cluster.update(path, "count", (text) => String(Number(text) + 1));
    if (count === "11") await cluster.deploy(path, { files: { count: "12" } });
  }
});`;

/** Runs a program that keeps a `Cluster` open, and returns a function that waits until it has seen a count. */
async function startWatcher(
  harness: InteropHarness,
  isLastClient: boolean,
): Promise<(count: string) => Promise<void>> {
  const built = isLastClient ? await lastRelease() : ({ ok: true, programs: COMPILED_ADAPTERS } as const);
  if (!built.ok) failRow(built.why);
  const options = { hosts: harness.hosts(1), port: harness.port, key: harness.key.file };
  const library = join(built.programs, "../code/library.js");
  const watcher = spawnProcess(
    [process.execPath, "-e", LIBRARY_PROGRAM, library, JSON.stringify(options), PATH],
    {
      env: { HOME: harness.directory },
    },
  );
  harness.onClose(() => watcher.signal("SIGKILL"));
  return async (count) => {
    await harness.until(`the library's watch reports ${count}`, () =>
      watcher.log().includes(`saw ${count}\n`) ? null : watcher.log(),
    );
    await harness.checkpoint("watching");
    if (harness.faultInjected) watcher.signal("SIGKILL");
  };
}

function lastReleaseRow({ id, title, cluster, isLastClient }: Pairing, isClosed: boolean): InteropRow {
  return {
    id: `last-${id}${isClosed ? "-closed" : ""}`,
    title: `${title}${isClosed ? ", in a closed cluster" : ""}`,
    cluster,
    last: true,
    needs: [...requiresOfServers("features"), ...requiresOfClient("features")],
    async run(harness) {
      harness.setupAll((setup) => Object.assign(setup, { isClosed, settings: "keep-versions: 5\n" }));
      await harness.startAll();
      const more = isLastClient ? ({ program: "last-client" } as const) : {};
      const run = async (command: string, ...options: readonly string[]) => {
        const result = await harness.client(command, options, harness.hosts(1), more).ended;
        harness.expectStatus(result, 0);
        return result;
      };
      const sync = (count: string, ...options: readonly string[]) =>
        run(
          "sync",
          "--confirm",
          "3",
          "--replace",
          `${harness.source(tree({ "/count": count }))}:${PATH}`,
          ...options,
        );
      const expectCount = async (count: string): Promise<void> => {
        await harness.waitForImage(PATH, tree({ "/count": count }));
        expectSameJson("the output of cat", (await run("cat", "-d", PATH, "-f", "/count")).stdout, count);
      };

      await sync("1");
      const watcherSees = await startWatcher(harness, isLastClient);
      await watcherSees("1");
      await sync("2");
      await expectCount("2");
      writeFileSync(harness.path("count"), "3");
      await run("put-file", "-d", PATH, "-f", "/count", "-s", harness.path("count"));
      await expectCount("3");
      await watcherSees("3");
      await run("rollback", "-d", PATH);
      await expectCount("2");
      await run("history", "-d", PATH);
      const states = parseJsonRows(await run("status", "--json", "-d", PATH)).flatMap(
        (row) => row["state"] ?? [],
      );
      expectSameJson("the states that status reports", states, ["complete", "complete", "complete"]);
      await sync("4", "--retain", "count");
      await watcherSees("4");
      await sync("10");
      await watcherSees("12");
      await expectCount("12");
      for (const node of harness.all) {
        const warnings = harness.logOf(node).split("\n").filter(isUnexpectedWarning);
        expectTrue(`server ${node} warns: ${warnings.slice(0, 3).join("\n")}`, warnings.length === 0);
      }

      // The watcher names only server 1, so it must have learnt its peers.
      await harness.stop(1);
      await harness.upload("replace", tree({ "/count": "20" }), PATH, harness.hosts(2), {
        ...more,
        options: ["--confirm", "2"],
      });
      await watcherSees("20");
    },
    plant: faultHandledByRow("watching", "the watcher is killed", /the library's watch reports 3/),
  };
}

export const LAST_RELEASE_ROWS: readonly InteropRow[] = PAIRINGS.flatMap((pairing) => [
  lastReleaseRow(pairing, false),
  lastReleaseRow(pairing, true),
]);
