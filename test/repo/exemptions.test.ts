/** Checks the table of exemptions against the pages of the manual and against the invariants that use it. */
import { existsSync, readdirSync, readFileSync } from "node:fs";
import { dirname, join } from "node:path";
import { expect, test } from "vitest";
import { ExemptionLog, EXEMPTIONS } from "../../sim/invariants/exemptions.ts";

const TABLE = "sim/invariants/exemptions.ts";
const SOURCES = new Map(
  readdirSync("sim", { recursive: true, encoding: "utf8" })
    .map((name) => join("sim", name))
    .filter((file) => file.endsWith(".ts") && file !== TABLE)
    .map((file) => [file, readFileSync(file, "utf8")]),
);

/** Returns the exemptions that these files name. */
function exemptionsIn(files: Iterable<string>): readonly string[] {
  const source = Array.from(files, (file) => SOURCES.get(file)).join("");
  return Object.keys(EXEMPTIONS).filter((name) => source.includes(`"${name}"`));
}

/** Adds the simulator's modules whose code these files import, directly or not. */
function withImports(files: readonly string[]): ReadonlySet<string> {
  const found = new Set(files);
  for (const file of found)
    for (const [, target = ""] of SOURCES.get(file)?.matchAll(/^import (?!type )[^;]*?"(\.[^"]+)";/gm) ?? [])
      found.add(join(dirname(file), target));
  return found;
}

test("each exemption names a page of the user manual", () => {
  const pages = new Set(Object.values(EXEMPTIONS).map(({ page }) => page));
  expect([...pages].filter((page) => page.startsWith("dev/") || !existsSync(`docs/${page}`))).toEqual([]);
});

test("an invariant uses each exemption", () => {
  expect(exemptionsIn(SOURCES.keys())).toEqual(Object.keys(EXEMPTIONS));
});

test("only a lie or `dns_hides_partition` excuses a false success", () => {
  const checks = [...SOURCES].flatMap(([file, text]) => (/[([]\s*"false_success",/.test(text) ? file : []));
  const excuses = exemptionsIn(withImports(checks)) as readonly (keyof typeof EXEMPTIONS)[];
  expect(excuses.map((name) => [name, EXEMPTIONS[name].ground])).toEqual([
    ["compromised_server", "lie"],
    ["altered_message", "lie"],
    ["dns_hides_partition", "unnoticed"],
    ["legacy_peer_list", "lie"],
  ]);
});

test("an exemption on the ground `reported` applies only with one of its own reports", () => {
  const log = new ExemptionLog();
  expect(log.excuseReported("retain_unguarded", true, [])).toBe(false);
  expect(log.excuseReported("retain_unguarded", true, ["not_retained"])).toBe(false);
  expect(log.excuseReported("retain_unguarded", false, ["unguarded"])).toBe(false);
  expect(log.names()).toEqual([]);
  expect(log.excuseReported("retain_unguarded", true, ["not_retained", "unguarded"])).toBe(true);
  expect(log.names()).toEqual(["retain_unguarded"]);
});
