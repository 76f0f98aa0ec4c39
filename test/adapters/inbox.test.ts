/**
 * Tests the inbound message queue: round-robin processing across connections, back-pressure, and the limit on queued
 * bytes.
 */
import { expect, test } from "vitest";
import { createInbox } from "../../adapters/net/inbox.ts";
import { until } from "./until.ts";

type Talker = { readonly host: string; readonly name: string };
const talker = (name: string, host = name): Talker => ({ name, host });
const message = (text: string): Buffer => Buffer.from(text);

/** Creates an inbox that records each message that it processes, and busy-waits `lookMs` per message. */
function open(lookMs = 0) {
  const notes: string[] = [];
  const deaf = new Set<Talker>();
  const inbox = createInbox<Talker>({
    process({ name }, text) {
      notes.push(`${name} ${text.length > 9 ? text.length : String(text)}`);
      const end = performance.now() + lookMs;
      while (performance.now() < end);
    },
    isReady: (link) => !deaf.has(link),
    onEmpty: ({ name }) => notes.push(`${name} emptied`),
    onOverflow(link) {
      notes.push(`${link.name} overflown`);
      inbox.drop(link);
    },
  });
  return { inbox, events: notes, blocked: deaf };
}

test("alternates between a busy and a quiet connection, and preserves the order within each", async () => {
  const { inbox, events: notes } = open(3);
  const [much, little] = [talker("much"), talker("little")];
  for (let at = 0; at < 6; at++) inbox.put(much, message(`${at}`));
  for (let at = 0; at < 2; at++) inbox.put(little, message(`${at}`));
  expect(notes).toEqual(["much 0"]);
  await until(() => notes.length === 10);
  expect(notes.indexOf("little emptied")).toBeLessThan(notes.indexOf("much 4"));
  const said = notes.filter((note) => /much \d/.test(note));
  expect(said).toEqual([0, 1, 2, 3, 4, 5].map((at) => `much ${at}`));
  expect(inbox.has(much) || inbox.has(little)).toBe(false);
});

test("processes a very large message immediately, because queueing it would use up the buffer limit", () => {
  const { inbox, events: notes } = open(3);
  inbox.put(talker("one"), message("a"));
  inbox.put(talker("other"), message("x".repeat(20_000_000)));
  expect(notes).toEqual(["one a", "other 20000000"]);
});

test("holds the requests of a client until it reads its responses", async () => {
  const { inbox, events: notes, blocked: deaf } = open();
  const [one, other] = [talker("one"), talker("other")];
  deaf.add(one);
  inbox.put(one, message("a"));
  inbox.put(other, message("b"));
  await new Promise((done) => setTimeout(done, 20));
  expect(notes).toEqual(["other b"]);
  deaf.delete(one);
  inbox.resume();
  await until(() => !inbox.has(one));
  expect(notes).toEqual(["other b", "one a", "one emptied"]);
});

test("delivers queued messages before a remote close, and discards them after a local close", async () => {
  const { inbox, events: notes, blocked: deaf } = open();
  const [one, other] = [talker("one"), talker("other")];
  for (const each of [one, other]) {
    deaf.add(each);
    inbox.put(each, message("a"));
  }
  inbox.drop(other);
  for (const each of [one, other]) inbox.finish(each, () => notes.push(`${each.name} ended`));
  expect(notes).toEqual(["other ended"]);
  await until(() => notes.length === 3);
  expect(notes).toEqual(["other ended", "one a", "one ended"]);
});

test("disconnects only the host with the most queued bytes when the queue overflows", () => {
  const { inbox, events: notes, blocked: deaf } = open();
  const large = message("x".repeat(1_000_000));
  const links = Array.from({ length: 20 }, (_, at) => talker(`link ${at}`, "host"));
  const honest = talker("honest");
  for (const each of [...links, honest]) deaf.add(each);
  for (const each of links) inbox.put(each, large);
  expect(notes.length).toBeGreaterThan(0);
  expect(notes.every((note) => note.endsWith("overflown"))).toBe(true);
  const before = notes.length;
  inbox.put(honest, large);
  expect(notes.slice(before)).toEqual([]);
  expect(inbox.has(honest)).toBe(true);
});

test("applies one total limit on queued bytes, however many hosts send", () => {
  const { inbox, events: notes, blocked: deaf } = open();
  const links = Array.from({ length: 200 }, (_, at) => talker(`link ${at}`));
  for (const each of links) {
    deaf.add(each);
    inbox.put(each, message("x".repeat(1_000_000)));
  }
  expect(links.filter((each) => inbox.has(each)).length).toBe(16);
  expect(notes.length).toBe(184);
});
