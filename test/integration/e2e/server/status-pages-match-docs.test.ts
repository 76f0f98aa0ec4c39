/** Checks the manual's tables against the status pages and metrics of a running server. */
import { afterAll, beforeAll, expect, test } from "vitest";
import { build } from "../../../support/ensure-built.ts";
import { codeSpansOf, tableBelow } from "../../../support/doc-tables.ts";
import { until } from "../../../support/rig/child-processes.ts";
import { writeFileTree, ClusterRig } from "../../../support/rig/cluster-rig.ts";

const REFERENCE_DOC = "docs/reference/endpoints.md";

let rig: ClusterRig;
beforeAll(async () => {
  await build();
  rig = await ClusterRig.create("127.0.63");
  await rig.startAll(2);
  const source = writeFileTree(rig.path("source"), { file: "content" });
  const sent = await rig.sync("--append", `${source}:/site/v1`, "--confirm", "2", rig.addressOf(1));
  if (sent.status !== 0) throw new Error(sent.stderr);
});
afterAll(() => rig.close());

/**
 * Returns the dotted paths of all fields of a page. It does not descend into the objects listed in `opaque`, whose keys
 * are data.
 */
function fieldPathsOf(page: object, opaque: readonly string[], prefix = ""): readonly string[] {
  return Object.entries(page).flatMap(([name, value]: [string, unknown]) => {
    const path = `${prefix}${name}`;
    const shouldDescend =
      typeof value === "object" && !Array.isArray(value) && value !== null && !opaque.includes(path);
    return shouldDescend ? fieldPathsOf(value, opaque, `${path}.`) : [path];
  });
}

test("/status/ has exactly the documented fields", async () => {
  const page = (await rig.page(1)) as object;
  const documented = tableBelow(REFERENCE_DOC, "Status").flatMap(([fields]) => codeSpansOf(fields));
  expect(
    fieldPathsOf(page, [
      "conflicts",
      "free_bytes",
      "problems",
      "process",
      "threads",
      "security.datagrams_refused",
    ]).toSorted(),
  ).toEqual(documented.toSorted());
  expect(page).toMatchObject({ state: "running", images: 1 });
});

test("every documented endpoint besides /status/ exists and returns only documented fields", async () => {
  const rows = tableBelow(REFERENCE_DOC, "Other endpoints").map(
    ([pages, , fields]) => [codeSpansOf(pages), codeSpansOf(fields)] as const,
  );
  const { pages } = (await rig.page(1, "/")) as { readonly pages: readonly string[] };
  expect(["/status/", ...rows.flatMap(([names]) => names)].toSorted()).toEqual(pages.toSorted());
  await until(
    "the second server has the image",
    async () => "/site" in ((await rig.page(2, "/base-dirs/")) as object),
  );
  for (const [names, fields] of rows)
    for (const name of names) {
      const page = (await rig.page(2, name.replace("BASE", "site").replace("PATH", "site/v1"))) as object;
      // This page is one object, whose `directories` field has the rows.
      const entries =
        name === "/diagnostics/"
          ? [page, ...Object.values((page as { directories: object }).directories)]
          : name === "/log/PATH" // Its field `keys` is a map.
            ? [page]
            : Object.values(page);
      for (const entry of entries)
        if (
          typeof entry === "object" &&
          entry !== null &&
          !Array.isArray(entry) &&
          name !== "/cluster/configs/"
        )
          expect(fields, name).toEqual(expect.arrayContaining(Object.keys(entry as object)));
    }
});

test("/metrics has exactly the documented metrics, and the health probes respond", async () => {
  const get = (path: string) => fetch(`http://${rig.addressOf(1)}:${rig.port}${path}`);
  const response = await get("/metrics");
  expect(response.headers.get("content-type")).toBe("text/plain; version=0.0.4; charset=utf-8");
  const text = await response.text();
  const named = Array.from(text.matchAll(/^# TYPE (\w+) /gm), ([, name = ""]) => name);
  const documented = tableBelow("docs/reference/metrics.md", "Metrics").flatMap(([names]) =>
    codeSpansOf(names),
  );
  expect(named.toSorted()).toEqual(documented.toSorted());
  expect(text).toMatch(/^ciruela_images 1$/m);
  expect(text).toMatch(/^ciruela_last_change_timestamp_seconds\{directory="\/site"\} 1\d{9}(\.\d+)?$/m);
  expect(text).toMatch(/^process_resident_memory_bytes \d{7,}$/m);
  await until("the server has caught up", async () => (await get("/caught-up")).ok);
  for (const path of tableBelow(REFERENCE_DOC, "Health checks").flatMap(([page]) => codeSpansOf(page))) {
    const probe = await get(path);
    expect([path, probe.status, await probe.text()]).toEqual([path, 200, "ok\n"]);
  }
});
