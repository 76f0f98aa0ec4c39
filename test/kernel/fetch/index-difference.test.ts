/** An index comes as a difference: the sources that get sums, the cost of a wrong difference, and the text that other servers get. */
import { expect, test } from "vitest";
import type { Effect } from "../../../kernel/effect.ts";
import type { Request } from "../../../kernel/wire/message.ts";
import { IMAGE, open } from "../followed.ts";
import { createRig, found, imageOf, indexOf, pathOf, type Rig, sentFrames, stateOf, WALL } from "../rig.ts";

const CLIENT = 2;
const OLDER = imageOf(6);
const SUMS = Uint8Array.of(5, 1, 2, 3, 4, 5, 6, 7, 8);
const DIFFERENCE = { type: "GetIndex", data: Uint8Array.of(1, 2, 3), isDifference: true } as const;
const INVALID = { ok: false, code: "index_invalid", detail: "" } as const;

function started(offer: string): Rig {
  const rig = createRig();
  rig.start([found(pathOf("a"), stateOf(OLDER, WALL - 1_000))]);
  open(rig, CLIENT, "10.9.9.9:40000", offer);
  return rig;
}

/** A client has uploaded the next version. */
function asking(offer = "index-differences") {
  const rig = started(offer);
  rig.frame(CLIENT, { kind: "notification", notification: { type: "PublishImage", image: IMAGE } });
  rig.upload(CLIENT, 1, "a", IMAGE);
  rig.done("put_promise");
  return { rig, ...questionIn(rig.done("load_index", { kind: "sums", sums: SUMS })) };
}

function questionIn(effects: readonly Effect[]): { readonly id: number; readonly request: Request | null } {
  return sentFrames(effects, CLIENT).find((each) => each.kind === "request") ?? { id: 0, request: null };
}

const marks = (rig: Rig) => rig.all.flatMap((each) => (each.kind === "trace" ? [each.mark] : []));
const last = (rig: Rig) => rig.pending.at(-1)?.request;
const WHOLE = { type: "GetIndex", image: IMAGE, hint: pathOf("a") } as const;

test("a difference is put together, and parsed beside the older index", () => {
  const { rig, id, request } = asking();
  expect(request).toEqual({ ...WHOLE, sums: SUMS });
  rig.respond(CLIENT, id, DIFFERENCE);
  expect(last(rig)).toMatchObject({ kind: "join_index", like: OLDER });
  rig.done("join_index", { kind: "bytes", bytes: Uint8Array.of(9) });
  expect(last(rig)).toEqual({ kind: "store_index", image: IMAGE, text: Uint8Array.of(9), like: OLDER });
  rig.done("store_index", { kind: "index", index: indexOf(IMAGE, 1) });
  expect(last(rig)?.kind).toBe("prepare_stage");
});

test("a holder without the feature gets no sums", () => {
  expect(asking("many-blocks").request).toEqual(WHOLE);
});

test.each(["join_index", "store_index"] as const)(
  "after %s has refused it, the holder is asked for the whole text, and blamed for one more difference",
  (step) => {
    const { rig, id } = asking();
    rig.respond(CLIENT, id, DIFFERENCE);
    if (step === "store_index") rig.done("join_index", { kind: "bytes", bytes: Uint8Array.of(9) });
    const again = questionIn(rig.disk(step, INVALID));
    expect(again.request).toEqual(WHOLE);
    expect(marks(rig)).toContain("difference_refused");
    expect(marks(rig)).not.toContain("index_refused");
    rig.respond(CLIENT, again.id, DIFFERENCE);
    expect(marks(rig)).toContain("index_refused");
  },
);

test("a stranger's sums count in one request at a time, and only with the feature", () => {
  const sumsRead = (offer: string) => {
    const rig = started(offer);
    for (const id of [1, 2]) rig.request(CLIENT, id, { type: "GetIndexAt", path: pathOf("a"), sums: SUMS });
    return [1, 2].map(() => {
      const request = rig.pending.find((each) => each.request.kind === "read_index")?.request;
      rig.done("read_index", { kind: "bytes", bytes: Uint8Array.of(9) });
      return request !== undefined && "sums" in request;
    });
  };
  expect(sumsRead("index-differences")).toEqual([true, false]);
  expect(sumsRead("many-blocks")).toEqual([false, false]);
});

test("the id alone is the last line of the index that the disk has verified", () => {
  const rig = started("index-differences");
  rig.request(CLIENT, 1, { type: "GetIndexAt", path: pathOf("a"), idOnly: true });
  const text = Uint8Array.from({ length: 200 }, (_, at) => at);
  const [answer] = sentFrames(rig.done("read_index", { kind: "bytes", bytes: text }), CLIENT);
  expect(answer).toMatchObject({ response: { data: text.subarray(-65) } });
});
