/** Tests when the client's storage yields to the event loop. */
import { expect, test } from "vitest";
import { createSourceStorage } from "../../../../../adapters/client/local/source-storage.ts";
import type { ByteString } from "../../../../../kernel/core/base/text.ts";
import { addDirectory, addFile, build, createBuilder } from "../../../../../kernel/core/index/builder.ts";
import { BLOCK_BYTES } from "../../../../../kernel/core/index/packed.ts";

test.each([
  [1, ["sealed", "yielded"]],
  [1_000, ["yielded", "sealed"]],
])("yields before it builds an index only if that is large: %i files", async (files, expected) => {
  const builder = createBuilder("blake2b/256", BLOCK_BYTES, true);
  addDirectory(builder, "/" as ByteString);
  for (let at = 0; at < files; at++) addFile(builder, `${1_000 + at}` as ByteString, false, 0);
  const storage = await createSourceStorage(1);
  const events: string[] = [];
  await Promise.all([
    new Promise((done) => setImmediate(() => done(events.push("yielded")))),
    new Promise((done) =>
      storage.run({ kind: "seal_index", tree: build(builder) }, ({ ok }) =>
        done(events.push(ok ? "sealed" : "failed")),
      ),
    ),
  ]);
  storage.close();
  expect(events).toEqual(expected);
});
