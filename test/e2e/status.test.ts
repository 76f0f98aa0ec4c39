/** Checks the tables of `docs/reference/server.md` against the status pages and metrics of a running server. */
import { afterAll, beforeAll, expect, test } from "vitest";
import { build } from "../adapters/built.ts";
import { codeIn, tableBelow } from "../reference.ts";
import { until } from "../rig/process.ts";
import { plant, Rig } from "../rig/rig.ts";

const PAGE = "docs/reference/server.md";

let rig: Rig;
beforeAll(async () => {
  await build();
  rig = await Rig.create("127.0.63");
  await rig.startAll(2);
  const source = plant(rig.path("source"), { file: "content" });
  const sent = await rig.sync("--append", `${source}:/site/v1`, "--confirm", "2", rig.addressOf(1));
  if (sent.status !== 0) throw new Error(sent.stderr);
});
afterAll(() => rig.close());

/**
 * Returns the dotted paths of all fields of a page. It does not descend into the objects listed in `closed`, whose keys
 * are data.
 */
function membersOf(page: object, closed: readonly string[], before = ""): readonly string[] {
  return Object.entries(page).flatMap(([name, value]: [string, unknown]) => {
    const path = `${before}${name}`;
    const opens =
      typeof value === "object" && !Array.isArray(value) && value !== null && !closed.includes(path);
    return opens ? membersOf(value, closed, `${path}.`) : [path];
  });
}

test("/status/ has exactly the documented fields", async () => {
  const page = (await rig.page(1)) as object;
  const documented = tableBelow(PAGE, "Status").flatMap(([members]) => codeIn(members));
  expect(
    membersOf(page, ["conflicts", "problems", "process", "threads", "security.datagrams_refused"]).toSorted(),
  ).toEqual(documented.toSorted());
  expect(page).toMatchObject({ state: "running", images: 1 });
});

test("serves every other documented endpoint, with only documented fields", async () => {
  const rows = tableBelow(PAGE, "Other endpoints").map(
    ([pages, , fields]) => [codeIn(pages), codeIn(fields)] as const,
  );
  const { pages } = (await rig.page(1, "/")) as { readonly pages: readonly string[] };
  expect(["/status/", ...rows.flatMap(([names]) => names)].toSorted()).toEqual(pages.toSorted());
  await until(
    "the second server has the image",
    async () => "/site" in ((await rig.page(2, "/base-dirs/")) as object),
  );
  for (const [names, members] of rows)
    for (const name of names) {
      const page = (await rig.page(2, name.replace("BASE", "site").replace("PATH", "site/v1"))) as object;
      for (const entry of Object.values(page))
        if (
          typeof entry === "object" &&
          entry !== null &&
          !Array.isArray(entry) &&
          name !== "/cluster/configs/"
        )
          expect(members, name).toEqual(expect.arrayContaining(Object.keys(entry as object)));
    }
});

test("/metrics has exactly the documented metrics, and the health probes respond", async () => {
  const ask = (path: string) => fetch(`http://${rig.addressOf(1)}:${rig.port}${path}`);
  const answer = await ask("/metrics");
  expect(answer.headers.get("content-type")).toBe("text/plain; version=0.0.4; charset=utf-8");
  const text = await answer.text();
  const named = Array.from(text.matchAll(/^# TYPE (\w+) /gm), ([, name = ""]) => name);
  const documented = tableBelow(PAGE, "Metrics").flatMap(([names]) => codeIn(names));
  expect(named.toSorted()).toEqual(documented.toSorted());
  expect(text).toMatch(/^ciruela_images 1$/m);
  expect(text).toMatch(/^ciruela_last_change_timestamp_seconds\{directory="\/site"\} 1\d{9}(\.\d+)?$/m);
  expect(text).toMatch(/^process_resident_memory_bytes \d{7,}$/m);
  for (const path of tableBelow(PAGE, "Health checks").flatMap(([page]) => codeIn(page))) {
    const probe = await ask(path);
    expect([path, probe.status, await probe.text()]).toEqual([path, 200, "ok\n"]);
  }
});
