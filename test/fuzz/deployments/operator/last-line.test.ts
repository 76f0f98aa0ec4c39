/** Shows that the check of last lines tells true claims from false ones. */
import { expect, test } from "vitest";
import { type Facts, findFalseClaim } from "./last-line.ts";

const [OLD, NEW] = ["aaaaaaaa", "bbbbbbbb"];

/** Facts about a deployment of `NEW` that was live on n1 and failed its `after` hook there. */
function factsOf(status: number, ...settled: readonly string[]): Facts {
  const servers = settled.map((image, at) => ({
    names: [`n${at + 1}`],
    settled: image,
    transient: [at === 0 ? NEW : OLD],
    failedHooks: at === 0 ? ["after"] : [],
  }));
  return { path: "/a/b", image: NEW, successor: null, status, servers };
}
const [SUCCEEDED, REVERTED, SPREAD] = [factsOf(0, NEW, OLD), factsOf(3, OLD, OLD), factsOf(3, NEW, NEW)];
const MIXED = `error: /a/b is serving ${NEW} on n1, and ${OLD} on n2.`;

test.each([
  [`Deployed ${NEW} to /a/b on 1 of 2 servers.`, SUCCEEDED],
  [`Rolled back /a/b to ${NEW}.`, SUCCEEDED],
  [`Error: the rollout of ${NEW} to /a/b was cancelled. /a/b is still serving ${OLD}.`, REVERTED],
  [`${MIXED} ${NEW} may still go live.`, SPREAD],
])("accepts the true line %s", (line, facts) => {
  expect(findFalseClaim(line, facts)).toBeNull();
});

test.each([
  [`Deployed ${NEW} to /a/b on 2 of 2 servers`, SUCCEEDED],
  [`Deployed ${NEW} to /a/b on 1 of 1 server`, SUCCEEDED],
  [`Deployed ${NEW} to /a/c on 1 of 2 servers`, SUCCEEDED],
  [`Rolled back /a/b to ${OLD} on 1 of 2 servers`, SUCCEEDED],
  [`${NEW} was deployed to /a/b on 1 of 2 servers (n1)`, REVERTED],
  [`${NEW} was superseded at /a/b`, REVERTED],
  ["the after hook failed on n1 and n2", REVERTED],
  ["/a/b has no live version", REVERTED],
  [`${NEW} was not deployed to /a/b`, SPREAD],
  [`/a/b is still serving ${OLD}`, SPREAD],
])("reports the false claim %s", (claim, facts) => {
  expect(findFalseClaim(`${facts.status === 0 ? "" : "error: "}${claim}.`, facts)).toBe(claim);
});

test("reports a missing warning, a wrong status, an unknown outcome and a false JSON field", () => {
  expect(findFalseClaim(MIXED, SPREAD)).toBe(` and ${OLD} on n2`);
  expect(findFalseClaim(MIXED, SUCCEEDED)).toBe("it contradicts exit status 0");
  expect(findFalseClaim("Done.", SUCCEEDED)).toBe("it states no known outcome");
  const result = { ok: true, status: 0, uploads: [{ image: NEW, received: ["n1", "n2"] }] };
  expect(findFalseClaim(JSON.stringify(result), SUCCEEDED)).toBe("received: n1, n2");
});
