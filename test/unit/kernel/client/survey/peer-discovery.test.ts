/** Tests which of the peer addresses that servers report a survey is willing to contact. */
import { expect, test } from "vitest";
import type { Effect } from "../../../../../kernel/boundary/effect.ts";
import type { Event } from "../../../../../kernel/boundary/event.ts";
import type { Address, MonoMs, UnixMs } from "../../../../../kernel/core/model/ids.ts";
import { createSurvey, step } from "../../../../../kernel/client/survey/survey.ts";
import { utf8Encode } from "../../../../../kernel/core/base/text.ts";

const NOW = { mono: 0 as MonoMs, wall: 0 as UnixMs };

/** Runs a survey in which every server reports `peers`, and returns the addresses that it contacted. */
function contactedAddresses(entryPoint: string, peers: readonly string[]): readonly string[] {
  const config = { path: null, entryPoints: [entryPoint], deadlineMs: 1_000 };
  const state = createSurvey(config, NOW);
  const body = utf8Encode(JSON.stringify(Object.fromEntries(peers.map((addr, at) => [`n${at}`, { addr }]))));
  const out = new Set<string>();
  const perform = (effect: Effect): Event | null => {
    if (effect.kind === "resolve")
      return {
        kind: "resolved",
        op: effect.op,
        addresses: [effect.name.replace("0:0:0:0:0:0:0:1", "::1") as Address],
      };
    if (effect.kind !== "http_get") return null;
    out.add(effect.address);
    const isPeers = effect.path === "/peers/";
    return { kind: "http_got", op: effect.op, body: isPeers ? body : utf8Encode("{}") };
  };
  const events: Event[] = [{ kind: "wake" }];
  for (let event = events.shift(); event !== undefined; event = events.shift())
    events.push(...step(state, event, NOW).flatMap((effect) => perform(effect) ?? []));
  return [...out];
}

const LOCAL_ADDRESSES = ["127.0.0.1:80", "[::1]:80", "[0:0:0:0:0:0:0:1]:81", "169.254.169.254:80"];

test("ignores loopback and link-local peer addresses that a remote server reports", () => {
  expect(contactedAddresses("10.0.0.1:5", ["10.0.0.2:5", ...LOCAL_ADDRESSES, "host.example.org:5"])).toEqual([
    "10.0.0.1:5",
    "10.0.0.2:5",
  ]);
});

test("discovers loopback peers when the entry point is itself on loopback", () => {
  expect(contactedAddresses("127.0.0.1:5", ["127.0.0.2:5", "127.0.0.1:5"])).toEqual([
    "127.0.0.1:5",
    "127.0.0.2:5",
  ]);
});

test("never resolves a host name that a server reports, even if it looks like an IPv6 address", () => {
  const names = ["[ad.de]:80", "[cafe]:80", "[a:b.example]:80", "[a:b.de]:80"];
  expect(contactedAddresses("10.0.0.1:5", [...names, "[2001:db8::7]:5", "[::ffff:10.0.0.3]:5"])).toEqual([
    "10.0.0.1:5",
    "[2001:db8::7]:5",
    "[::ffff:10.0.0.3]:5",
  ]);
});
