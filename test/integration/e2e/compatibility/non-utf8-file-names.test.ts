/**
 * Tests uploads with a file name that is not valid UTF-8. Such a name would crash a 0.6.12 server, so the client must
 * not send it to a cluster that has one.
 */
import { mkdirSync, readdirSync, writeFileSync } from "node:fs";
import { createServer, type Server } from "node:http";
import { afterEach, beforeAll, expect, test } from "vitest";
import { build } from "../../../support/ensure-built.ts";
import { legacyPage } from "../../../support/rig/legacy/status-pages.ts";
import { ClusterRig, parseJsonRows } from "../../../support/rig/cluster-rig.ts";

const LATIN1_NAME = Buffer.from("J\xfcrgen.txt", "latin1");

let rig: ClusterRig | null = null;
let legacyServer: Server | null = null;

beforeAll(build);
afterEach(async () => {
  legacyServer?.close();
  await rig?.close();
  [rig, legacyServer] = [null, null];
});

/** Creates a source directory that contains a file with a Latin-1 name. */
function createSource(testRig: ClusterRig): string {
  const directory = testRig.path("source");
  mkdirSync(directory);
  writeFileSync(Buffer.concat([Buffer.from(`${directory}/`), LATIN1_NAME]), "hello");
  return directory;
}

test("replicates a non-UTF-8 file name when no server runs 0.6.12", async () => {
  rig = await ClusterRig.create("127.0.171");
  await rig.startAll(2);
  const sent = await rig.sync(
    "--append",
    `${createSource(rig)}:/site/a`,
    "--confirm",
    "all",
    rig.addressOf(1),
  );
  expect(sent).toMatchObject({ status: 0 });
  for (const server of [1, 2])
    expect(readdirSync(`${rig.rootOf(server)}/a`, { encoding: "buffer" })).toEqual([LATIN1_NAME]);
});

test("refuses to upload a non-UTF-8 file name to a cluster with a 0.6.12 server, and names the file and the server", async () => {
  rig = await ClusterRig.create("127.0.172");
  rig.configure(1, [1, 2]);
  const pages: string[] = [];
  legacyServer = createServer(({ url = "" }, response) => {
    pages.push(url);
    response.writeHead(legacyPage(url) === null ? 404 : 200).end(JSON.stringify(legacyPage(url)));
  });
  const address = rig.addressOf(2);
  await new Promise<void>((done) => legacyServer?.listen(rig?.port, address, done));
  await rig.start(1);
  const directory = createSource(rig);
  for (const entry of [rig.addressOf(1), address]) {
    const sent = await rig.sync("--json", "--append", `${directory}:/site/a`, entry);
    expect(sent.status).toBe(3);
    const error = parseJsonRows(sent).find(({ type }) => type === "error");
    expect(error).toMatchObject({ reason: "index_not_text", source: directory });
    expect(error?.["message"]).toContain("/J\\xfcrgen.txt; 0.6.12 is running on");
    expect(error?.["message"]).toContain(`${address}:${rig.port}; nothing was sent`);
  }
  expect(pages).toContain("/status/");
  expect(readdirSync(rig.rootOf(1))).toEqual([]);
  expect(await rig.page(1)).toMatchObject({ downloads: 0 });
});
