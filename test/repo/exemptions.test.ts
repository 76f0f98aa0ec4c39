/** Checks the table of exemptions against the manual and against the invariants that use it. */
import { readdirSync, readFileSync } from "node:fs";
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

function readProse(page: string): string {
  return readFileSync(`docs/${page}`, "utf8")
    .replace(/\[([^\]]*)\]\([^)]*\)/g, "$1")
    .replaceAll("**", "")
    .replace(/\s+/g, " ");
}

test("the manual contains the sentence that grants each exemption", () => {
  const missing = Object.entries(EXEMPTIONS).filter(
    ([, { page, sentence }]) => page.startsWith("dev/") || !readProse(page).includes(sentence),
  );
  expect(missing).toEqual([]);
});

test("an invariant uses each exemption", () => {
  expect(exemptionsIn(SOURCES.keys())).toEqual(Object.keys(EXEMPTIONS));
});

test("only a lie or `dns_hides_partition` excuses a false success, as the manual says", () => {
  const checks = [...SOURCES].flatMap(([file, text]) => (/[([]\s*"false_success",/.test(text) ? file : []));
  const excuses = exemptionsIn(withImports(checks)) as readonly (keyof typeof EXEMPTIONS)[];
  expect(excuses.map((name) => [name, EXEMPTIONS[name].ground])).toEqual([
    ["compromised_server", "lie"],
    ["altered_message", "lie"],
    ["dns_hides_partition", "unnoticed"],
    ["legacy_peer_list", "lie"],
  ]);
  expect(readProse("guarantees.md")).toContain(
    "A success is false only if a compromised server, a 0.6.12 server or an altered message has misinformed the client, or if DNS hides a partition.",
  );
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
