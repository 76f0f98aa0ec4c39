/**
 * Tests which image names are accepted, and that the file names derived from them are unique and compatible with
 * 0.6.12.
 */
import { readFileSync } from "node:fs";
import * as fc from "fast-check";
import { expect, test } from "vitest";
import { parseImageId, parseVPath, type VPath } from "../../../../kernel/core/model/ids.ts";
import { checkImageName, IMAGE_NAME_BYTES_MAX } from "../../../../kernel/reconciliation/image-name.ts";
import {
  backupName,
  foreignName,
  basePathOf,
  imageName,
  indexFile,
  indexPathOf,
  uploadRecordFile,
  stageName,
  stateFile,
  statePathOf,
  temporaryName,
  trashName,
} from "../../../../kernel/storage/io/on-disk-names.ts";
import { textOfByteString } from "../../../../kernel/core/base/text.ts";

const vectors: Record<string, string> = JSON.parse(readFileSync("test/support/vectors/paths.json", "utf8"));
const PATH = parseVPath("/project/app/v1.2.3") as VPath;
const TAG = "z".repeat(16); // The longest possible tag.
const IMAGE = parseImageId("2a74fd7919473f3dde830ee4a8e3e108a6954731a319e9198ef483f9c9e82992");

test("indexes, state files and images are stored at the same paths as in 0.6.12", () => {
  if (IMAGE === null) throw new Error("the vector's id");
  expect([...indexPathOf(IMAGE), indexFile(IMAGE)].join("/")).toBe(vectors["index_file"]);
  expect([...statePathOf(PATH), stateFile("v1.2.3")].join("/")).toBe(vectors["state_when_complete"]);
  expect([...statePathOf(PATH), uploadRecordFile("v1.2.3")].join("/")).toBe(
    vectors["state_while_downloading"],
  );
  expect(["", "srv", "project", ...basePathOf(PATH), imageName("v1.2.3")].join("/")).toBe(
    vectors["image_directory"],
  );
});

test("gives temporary files the prefixes that 0.6.12 recognises as temporary", () => {
  expect(stageName("v1", "t0")).toBe(".tmp.v1.t0");
  expect(trashName("v1", "t0")).toBe(".tmp.old.v1.t0");
  expect(foreignName("v1", "t0")).toBe(".tmp.foreign.v1.t0");
  expect(temporaryName(stateFile("v1"), "t0")).toBe(".tmp.v1.state.t0");
});

test.each([
  ["/a/.hidden", "reserved_name"],
  ["/a/.tmp.x", "reserved_name"],
  ["/a/.well-known/v1", "reserved_name"],
  ["/a/.tmp.probe.x/v1", "reserved_name"],
  ["/a/foo.state/v1", "reserved_name"],
  ["/a/foo.new", "reserved_name"],
  ["/a/foo.state", "reserved_name"],
  ["/a/foo.new.state", "reserved_name"],
  [`/a/${"x".repeat(IMAGE_NAME_BYTES_MAX + 1)}`, "name_too_long"],
  [`/a/${"ä".repeat(IMAGE_NAME_BYTES_MAX / 2 + 1)}`, "name_too_long"],
])("`checkImageName` rejects the path %s with the reason %s", (path, code) => {
  expect(checkImageName(parseVPath(path) as VPath)).toMatchObject({ ok: false, code });
});

test("derives distinct file names of legal length from any two valid image names", async () => {
  const names = fc.oneof(
    fc.string({
      minLength: 1,
      maxLength: 12,
      unit: fc.constantFrom("a", ".", "n", "new", ".new", "state", "ö"),
    }),
    fc.constant("x".repeat(IMAGE_NAME_BYTES_MAX)),
  );
  let allowed = 0;
  await fc.assert(
    fc.property(names, names, (one, other) => {
      for (const name of [one, other]) {
        const path = parseVPath(`/a/${name}`);
        if (path === null || !checkImageName(path).ok) return;
      }
      allowed += 1;
      const database = [stateFile(one), uploadRecordFile(one), stateFile(other), uploadRecordFile(other)];
      expect(new Set(database).size).toBe(one === other ? 2 : 4);
      const directory = [
        imageName(one),
        stageName(other, TAG),
        trashName(other, TAG),
        foreignName(other, TAG),
      ];
      expect(new Set(directory).size).toBe(4);
      expect(temporaryName(uploadRecordFile(one), TAG).length).toBeLessThanOrEqual(255);
    }),
  );
  expect(allowed).toBeGreaterThan(20);
});

test("the temporary file names for a very long image name are shortened at a character boundary and stay distinct", () => {
  const derivedNames = (name: string) => [
    stageName(name, TAG),
    trashName(name, TAG),
    foreignName(name, TAG),
    temporaryName(stateFile(name), TAG),
    backupName(stateFile(name), `${TAG}.999`),
  ];
  const prefix = "ä".repeat((IMAGE_NAME_BYTES_MAX - 2) / 2);
  const derived = [...derivedNames(`${prefix}ö`), ...derivedNames(`${prefix}ü`)];
  expect(new Set(derived).size).toBe(10);
  for (const name of derived) expect(textOfByteString(name)).toMatch(/^\.[a-z.]*ä{80,}\.[0-9a-f]{32}\./);
});
