/**
 * Injects disk errors into the log and into the reader library for applications.
 *
 * @module-tag alone
 */
import { nodeError, withFault } from "./fault-injection.ts";
import * as fs from "node:fs";
import { constants, tmpdir } from "node:os";
import { join } from "node:path";
import { afterAll, expect, test } from "vitest";
import { createLineSink } from "../../../adapters/process/io/line-sink.ts";
import { readVersion, VersionGoneError } from "../../../readers/ciruela-reader.js";

const { EDQUOT, ESTALE } = constants.errno;
const top = fs.mkdtempSync(join(tmpdir(), "ciruela-errnos-"));
afterAll(() => fs.rmSync(top, { recursive: true }));

test("the log resumes when its disk has free space again", () => {
  const fd = fs.openSync(join(top, "log"), "w");
  const sink = createLineSink(fd);
  withFault(
    () => EDQUOT,
    () => sink.write("lost\n"),
  );
  sink.write("kept\n");
  fs.closeSync(fd);
  expect(fs.readFileSync(join(top, "log"), "utf8")).toBe("kept\n");
});

test("readVersion throws VersionGoneError when a read fails with ESTALE because the version was removed", () => {
  const path = fs.mkdtempSync(join(top, "version-"));
  const read = (): never => {
    fs.rmdirSync(path);
    throw nodeError(ESTALE, "read");
  };
  expect(() => readVersion(path, read)).toThrow(VersionGoneError);
});
