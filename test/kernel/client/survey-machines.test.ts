/** A survey counts each machine once, and those that servers list and have never heard. */
import { expect, test } from "vitest";
import type { Address, MonoMs, UnixMs, VPath } from "../../../kernel/ids.ts";
import { createSurvey, step, type Surveyed, surveyed } from "../../../kernel/client/survey.ts";
import { utf8Encode } from "../../../kernel/text.ts";
import type { Event } from "../../../kernel/event.ts";

const NOW = { mono: 0 as MonoMs, wall: 1_700_000_000_000 as UnixMs };
const PATH = "/site/current" as VPath;
const IMAGE = "ab".repeat(32);
const idOf = (number: number): string => String(number).padStart(32, "0");
const silentAt = (addr: string, name = addr, since: string | null = null) => ({ addr, name, since });

type Pages = Readonly<Record<string, object>>;

/** A server that holds the image. `silent`: null for one that does not name its silent peers. */
function server(number: number, silent: readonly object[] | null = [], more: Pages = {}): Pages {
  const peers = silent === null ? {} : { silent };
  return {
    "/status/": { machine_id: idOf(number), hostname: `n${number}`, peers, problems: [] },
    "/peers/": {},
    "/configs/": { site: {} },
    "/cluster/configs/": {},
    "/downloading/": {},
    "/base-dirs/": { "/site": {} },
    "/list-dir/site": { current: { image: IMAGE, signatures: [{ timestamp: "2026-12-20T12:00:00.000Z" }] } },
    ...more,
  };
}

/** What is found from the first of these servers, by address; others do not answer. A list has one page after the other. */
function look(servers: Readonly<Record<string, Pages>>, path: VPath | null = PATH): readonly Surveyed[] {
  const [first = ""] = Object.keys(servers);
  const state = createSurvey({ path, entryPoints: [first], deadlineMs: 1_000 }, NOW);
  const events: Event[] = [{ kind: "wake" }];
  for (let event = events.shift(); event !== undefined; event = events.shift())
    for (const effect of step(state, event, NOW)) {
      if (effect.kind === "resolve")
        events.push({ kind: "resolved", op: effect.op, addresses: [effect.name as Address] });
      if (effect.kind !== "http_get") continue;
      const found = servers[effect.address]?.[effect.path];
      const page: unknown = Array.isArray(found) ? found.shift() : found;
      const body = page === undefined ? null : utf8Encode(JSON.stringify(page));
      events.push({ kind: "http_got", op: effect.op, body });
    }
  return surveyed(state);
}

const briefly = (servers: readonly Surveyed[]) =>
  servers.map(({ address, answered, silence }) => [address, answered, silence?.since]);
const [ONE, TWO, THREE, FOUR] = ["10.0.0.1:5", "10.0.0.2:5", "10.0.0.3:5", "[fd00::3]:5"] as const;
const heardAt = (number: number, addr: string, last_heard?: string) => ({
  [idOf(number)]: { id: idOf(number), addr, hostname: `n${number}`, name: addr, last_heard },
});

test("a server that is listed and was never heard is there, and does not answer", () => {
  const one = server(1, [silentAt(THREE, "node3")], { "/peers/": heardAt(2, TWO) });
  const found = look({ [ONE]: one, [TWO]: server(2, [silentAt(THREE, "node3")]) });
  expect(briefly(found)).toEqual([
    [ONE, true, undefined],
    [TWO, true, undefined],
    [THREE, false, null],
  ]);
  expect(found[2]).toMatchObject({ silence: { name: "node3" }, machine: null });
});

test("since when a server is silent is said by the one that has heard it last", () => {
  const [early, late] = ["2026-12-20T10:00:00.000Z", "2026-12-20T11:00:00.000Z"];
  const pages = { "/peers/": { ...heardAt(2, TWO), ...heardAt(3, THREE, late) } };
  const two = server(2, [silentAt(THREE, "node3", early)]);
  expect(briefly(look({ [ONE]: server(1, [silentAt(THREE)], pages), [TWO]: two }))).toContainEqual([
    THREE,
    false,
    late,
  ]);
});

test("an address that turns out to be of a machine that is counted does not count", () => {
  const one = server(1, [silentAt("10.1.0.1:5"), silentAt("10.1.0.2:5")], { "/peers/": heardAt(2, TWO) });
  const two = server(2);
  expect(briefly(look({ [ONE]: one, [TWO]: two, "10.1.0.1:5": one, "10.1.0.2:5": two }))).toEqual([
    [ONE, true, undefined],
    [TWO, true, undefined],
  ]);
});

test("a machine that is down counts once, at whichever of its addresses servers know it", () => {
  const one = server(1, [], { "/peers/": { ...heardAt(2, TWO), ...heardAt(3, THREE) } });
  const two = server(2, [], { "/peers/": heardAt(3, "10.1.0.3:5") });
  expect(briefly(look({ [ONE]: one, [TWO]: two }))).toHaveLength(3);
});

test("a name with an IPv4 and an IPv6 address is one machine, and one with two of a kind is two", () => {
  const both = server(1, [silentAt(THREE, "node3"), silentAt(FOUR, "node3")]);
  expect(look({ [ONE]: both })).toHaveLength(2);
  const service = [TWO, THREE, FOUR].map((addr) => silentAt(addr, "tasks.site"));
  expect(look({ [ONE]: server(1, service) })).toHaveLength(3);
});

const copyAt = (addr: string) => ({ addr, name: addr, machine_id: idOf(2) });
/** The page of a server with this id and run; null: 0.6.12, which has none. */
const run = (number: number, text: string | null): Pages => ({
  "/status/": { machine_id: idOf(number), ...(text === null ? {} : { run: text }), peers: { silent: [] } },
});

test.each<readonly [string, string | null, string | null, number]>([
  ["one run are one server", "a", "a", 1],
  ["two runs are two servers", "a", "b", 2],
  ["a run and none are one of ours and one of 0.6.12", "a", null, 2],
  ["no run are one server of 0.6.12", null, null, 1],
])("two addresses with one machine id and %s", (_, first, second, count) => {
  const peers = { "/peers/": { ...heardAt(2, TWO), ...heardAt(3, THREE) } };
  const found = look({
    [ONE]: server(1, [], peers),
    [TWO]: server(2, [], run(2, first)),
    [THREE]: server(2, [], run(2, second)),
  });
  expect(found.slice(1).map(({ machine, isCopy }) => [machine, isCopy])).toEqual(
    Array.from({ length: count }, () => [idOf(2), count > 1]),
  );
});

test("a copied machine that is down is a server of its own, and a former address is none", () => {
  const found = (copies: readonly string[]) => {
    const status = { machine_id: idOf(1), peers: { silent: [silentAt(TWO)], copies: copies.map(copyAt) } };
    const one = server(1, [], { "/status/": status, "/peers/": { ...heardAt(2, THREE) } });
    return look({ [ONE]: one, [TWO]: server(2, [], run(2, "a")) }).map(({ address }) => address);
  };
  expect(found([TWO, THREE])).toEqual([ONE, TWO, THREE]);
  expect(found([])).toEqual([ONE, TWO]);
});

test("a silent address counts only if no other one of its name is of a server that is known", () => {
  const named = { [idOf(2)]: { id: idOf(2), addr: TWO, name: "node2" } };
  const silent = [silentAt("[fd00::2]:5", "node2"), silentAt(THREE, "node3"), silentAt(FOUR, "node3")];
  const found = look({ [ONE]: server(1, silent, { "/peers/": named }), [TWO]: server(2) });
  expect(found.map(({ address }) => address)).toEqual([ONE, TWO, THREE]);
});

test("a fault on the way to a server is known by the peers that hear it, and by its answers", () => {
  const long = "2023-11-10T00:00:00.000Z";
  const at = (second: number) => `2023-11-14T22:13:0${second}.000Z`;
  const down = [silentAt("10.0.0.5:5", "node5", long), silentAt(TWO)];
  const peers = [0, 2].map((second) => ({
    ...heardAt(3, THREE, at(second)),
    ...heardAt(4, "10.0.0.4:5"),
    ...heardAt(6, "10.0.0.6:5", at(0)), // has just died
  }));
  const found = look({
    [ONE]: server(1, down, { "/peers/": peers }),
    [TWO]: server(2),
    "10.0.0.4:5": { "/status/": {} },
  });
  expect(found.map(({ address, silence }) => [address, silence?.contact, silence?.isGone])).toEqual([
    [ONE, undefined, undefined],
    [TWO, "tcp_only", false],
    ["10.0.0.5:5", "unreachable", true],
    [THREE, "udp_only", false],
    ["10.0.0.4:5", "slow", false],
    ["10.0.0.6:5", "unreachable", false],
  ]);
  expect(found.slice(0, 3).map(({ isHeard }) => isHeard)).toEqual([true, false, false]);
});

test("a server that hears no other one, or lacks their key, is the cause itself", () => {
  const now = "2023-11-14T22:13:20.000Z";
  const silenceOfOne = (peers: object, problems: readonly object[], heard = heardAt(1, ONE, now)) => {
    const status = { hostname: "n3", peers: { ...peers, silent: [silentAt(ONE), silentAt(TWO)] }, problems };
    const three = server(3, [], { "/status/": { machine_id: idOf(3), ...status } });
    const found = look({ [THREE]: three, [ONE]: server(1), [TWO]: server(2, [], { "/peers/": heard }) });
    return found.find(({ address }) => address === ONE)?.silence;
  };
  const OWN = /^n3 receives no UDP traffic from any other server: open port 5 on n3 for UDP/;
  expect(silenceOfOne({ known: 0 }, [])?.cause).toMatch(OWN);
  expect(silenceOfOne({ known: 2 }, [{ about: "network", what: "" }])?.cause).toMatch(OWN);
  expect(silenceOfOne({ known: 0 }, [{ about: `key of ${ONE}`, what: "no key" }])?.cause).toBe(
    "n3 reports: no key",
  );
  expect(silenceOfOne({ known: 1 }, [])).not.toHaveProperty("cause");
  // No server hears the first one either: its port may be the closed one.
  expect(silenceOfOne({ known: 0 }, [], {})).not.toHaveProperty("cause");
});

test("a server that is not configured for the path is told from one that lacks the image", () => {
  const configs = { [idOf(3)]: { hash: "", configs: ["/other"] }, [idOf(4)]: { hash: null, configs: [] } };
  const peers = { ...heardAt(2, TWO), ...heardAt(3, THREE), ...heardAt(4, FOUR) };
  const one = server(1, [], { "/peers/": peers, "/cluster/configs/": configs });
  const two = server(2, [], { "/configs/": { other: {} }, "/base-dirs/": {} });
  const found = look({ [ONE]: one, [TWO]: two }).map(({ address, isConfigured }) => [address, isConfigured]);
  expect(found).toEqual([
    [ONE, true],
    [TWO, false],
    [FOUR, null],
  ]);
  expect(look({ [ONE]: one, [TWO]: two }, null)).toHaveLength(4);
});

test("a server that is down counts if any server shows the user that it has the directory", () => {
  const listing = (...configs: readonly string[]) => ({ "/cluster/configs/": { [idOf(3)]: { configs } } });
  const peers = { "/peers/": { ...heardAt(2, TWO), ...heardAt(3, THREE) } };
  const one = server(1, [], { ...peers, ...listing("/other", "/site") });
  const found = look({ [ONE]: one, [TWO]: server(2, [], listing("/other")) });
  expect(found.map(({ address }) => address)).toEqual([ONE, TWO, THREE]);
});

test("an older server does not say which others are silent, and that is known", () => {
  expect(look({ [ONE]: server(1, null, { "/configs/": {}, "/cluster/configs/": {} }) })).toMatchObject([
    { namesSilent: false },
  ]);
  expect(look({ [ONE]: server(1) })).toMatchObject([{ namesSilent: true }]);
});

test("what a server says of itself is told where it may be why an image is not there", () => {
  const problems = [
    ["clock", "it was set"],
    ["keep list of site", "gone"],
    ["modes", "they differ"],
    ["page tokens", "a wrong line"],
    ["certificate", "it has expired"],
    ["hooks of /other/current", "the check has refused a version"],
    ["hooks of /site/current2", "the command after has failed"],
    ["download /site/other", "busy"],
    ["mount in /site/other", "a volume"],
    ["mount in /site/current", "a volume"],
    ["upload-keys of other", "no key"],
    ["upload-keys of site", "no key"],
    ["download /site/current", "no_space"],
    ["space in /srv/site", "full"],
    ["hooks of /site/current", "the check has refused a version"],
  ].map(([about, what]) => ({ about, what }));
  const status = { "/status/": { machine_id: idOf(1), hostname: "n1", peers: { silent: [] }, problems } };
  const found = look({ [ONE]: server(1, [], status) })[0]?.problems.map(({ about }) => about);
  expect(found).toEqual([
    "download /site/current",
    "hooks of /site/current",
    "upload-keys of site",
    "clock",
    "mount in /site/current",
    "space in /srv/site",
  ]);
});

const saying = (number: number, silent: readonly string[], ...abouts: readonly string[]): Pages => {
  const problems = abouts.map((about) => ({ about, what: "so" }));
  const peers = { silent: silent.map((addr) => silentAt(addr)) };
  return server(number, [], {
    "/status/": { machine_id: idOf(number), hostname: `n${number}`, peers, problems },
  });
};

test("a sound server is not blamed for a deaf one, also where no third one answers the user", () => {
  const [deaf, sound] = look({ [ONE]: saying(1, [TWO, THREE], "network"), [TWO]: server(2) });
  expect(deaf?.problems).toMatchObject([{ about: "network" }]);
  expect(sound).toMatchObject({
    isHeard: true,
    silence: { cause: expect.stringMatching(/^n1 receives no UDP traffic from any other/) },
  });
});

test.each<readonly [string, readonly string[], Pages, string]>([
  ["only one of the others says it", [`key of ${THREE}`], server(3), "n2 reports: so"],
  ["only that server says it", [], saying(3, [], `key of ${ONE}`), "n3 reports: so"],
  ["that server does not answer the user", [`key of ${THREE}`], {}, "n2 reports: so"],
])("another cluster key is the cause, and no port, where %s", (_, abouts, three, cause) => {
  const one = { ...saying(1, [THREE]), "/peers/": heardAt(2, TWO) };
  const found = look({ [ONE]: one, [TWO]: saying(2, [THREE], ...abouts), [THREE]: three });
  expect(found.find(({ address }) => address === THREE)?.silence?.cause).toBe(cause);
});

test("does not mistake rounding of `last_heard` for a new packet from a silent server", () => {
  const pages = ["000", "001"].map((ms) => heardAt(2, TWO, `2023-11-14T22:13:19.${ms}Z`));
  expect(look({ [ONE]: server(1, [], { "/peers/": pages }) })[1]?.silence?.contact).toBe("unreachable");
});
