/**
 * Tests uploads with a file name that is not valid UTF-8. Such a name would crash a 0.6.12 server, so the client must
 * not send it to a cluster that has one.
 */
import { mkdirSync, readdirSync, writeFileSync } from "node:fs";
import { createServer, type Server } from "node:http";
import { afterEach, beforeAll, expect, test } from "vitest";
import { build } from "../adapters/built.ts";
import { oldPage } from "../rig/old-pages.ts";
import { Rig, rowsOf } from "../rig/rig.ts";

const LATIN = Buffer.from("J\xfcrgen.txt", "latin1");

let rig: Rig | null = null;
let old: Server | null = null;

beforeAll(build);
afterEach(async () => {
  old?.close();
  await rig?.close();
  [rig, old] = [null, null];
});

/** Creates a source directory that contains a file with a Latin-1 name. */
function source(of: Rig): string {
  const folder = of.path("source");
  mkdirSync(folder);
  writeFileSync(Buffer.concat([Buffer.from(`${folder}/`), LATIN]), "hello");
  return folder;
}

test("replicates a non-UTF-8 file name when no server runs 0.6.12", async () => {
  rig = await Rig.create("127.0.171");
  await rig.startAll(2);
  const sent = await rig.sync("--append", `${source(rig)}:/site/a`, "--confirm", "all", rig.addressOf(1));
  expect(sent).toMatchObject({ status: 0 });
  for (const server of [1, 2])
    expect(readdirSync(`${rig.rootOf(server)}/a`, { encoding: "buffer" })).toEqual([LATIN]);
});

test("refuses to upload a non-UTF-8 file name to a cluster with a 0.6.12 server, and names the file and the server", async () => {
  rig = await Rig.create("127.0.172");
  rig.configure(1, [1, 2]);
  const pages: string[] = [];
  old = createServer(({ url = "" }, response) => {
    pages.push(url);
    response.writeHead(oldPage(url) === null ? 404 : 200).end(JSON.stringify(oldPage(url)));
  });
  const address = rig.addressOf(2);
  await new Promise<void>((done) => old?.listen(rig?.port, address, done));
  await rig.start(1);
  const folder = source(rig);
  for (const entry of [rig.addressOf(1), address]) {
    const sent = await rig.sync("--json", "--append", `${folder}:/site/a`, entry);
    expect(sent.status).toBe(3);
    const error = rowsOf(sent).find(({ type }) => type === "error");
    expect(error).toMatchObject({ reason: "index_not_text", source: folder });
    expect(error?.["message"]).toContain("/J\\xfcrgen.txt; 0.6.12 is running on");
    expect(error?.["message"]).toContain(`${address}:${rig.port}; nothing was sent`);
  }
  expect(pages).toContain("/status/");
  expect(readdirSync(rig.rootOf(1))).toEqual([]);
  expect(await rig.page(1)).toMatchObject({ downloads: 0 });
});
