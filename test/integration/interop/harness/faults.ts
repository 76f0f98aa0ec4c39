/** Faults that `--plant` injects into interop rows (test cases), to prove that each row can fail. */
import {
  appendFileSync,
  chmodSync,
  readFileSync,
  rmSync,
  statSync,
  utimesSync,
  writeFileSync,
} from "node:fs";
import { indexFile, readState, stateFile } from "../fixtures/database-files.ts";
import type { RowFault } from "./row.ts";
import type { InteropHarness } from "./interop-harness.ts";
import { failRow } from "./assertions.ts";

/** Flips one bit of a file on a server's disk, and preserves the file's mode and times. */
export function flipFileBit(at: string, node: number, path: string, file: string): RowFault {
  return {
    at,
    what: `a byte of ${path}${file} changes on server ${node}`,
    act(harness) {
      const full = `${harness.imageDirectoryOf(node, path)}${file}`;
      const { atimeMs, mtimeMs, mode } = statSync(full);
      const bytes = readFileSync(full);
      bytes[0] = (bytes[0] ?? 0) ^ 1;
      rmSync(full); // Unlink first, because the inode may be shared with another version that must stay intact.
      writeFileSync(full, bytes);
      chmodSync(full, mode & 0o777);
      utimesSync(full, atimeMs / 1_000, mtimeMs / 1_000);
    },
    expectedError: /has different content/,
  };
}

export function clearExecBit(at: string, node: number, path: string, file: string): RowFault {
  return {
    at,
    what: `${path}${file} loses its executable bit on server ${node}`,
    act: (harness) => chmodSync(`${harness.imageDirectoryOf(node, path)}${file}`, 0o644),
    expectedError: /has mode 644/,
  };
}

export function touchFile(at: string, node: number, path: string, file: string): RowFault {
  return {
    at,
    what: `${path}${file} gets the current time on server ${node}`,
    act(harness) {
      // Add a fraction of a millisecond, as the timestamp of a real write would have.
      const now = Date.now() / 1_000 + 0.000_5;
      utimesSync(`${harness.imageDirectoryOf(node, path)}${file}`, now, now);
    },
    expectedError: /has the modification time/,
  };
}

export function addStrayFile(at: string, node: number, path: string): RowFault {
  return {
    at,
    what: `a stray file appears in ${path} on server ${node}`,
    act: (harness) => writeFileSync(`${harness.imageDirectoryOf(node, path)}/stray`, "stray"),
    expectedError: /is not in the uploaded tree/,
  };
}

export function removeImageFile(at: string, node: number, path: string, file: string): RowFault {
  return {
    at,
    what: `${path}${file} is deleted on server ${node}`,
    act: (harness) => rmSync(`${harness.imageDirectoryOf(node, path)}${file}`, { recursive: true }),
    expectedError: /is missing/,
  };
}

/** Appends a line to an image's stored index, and leaves the image's files intact. */
export function corruptIndex(at: string, node: number, path: string): RowFault {
  return {
    at,
    what: `the index of ${path} gets an extra line on server ${node}`,
    act(harness) {
      const state = readState(stateFile(harness.dbOf(node), path)) ?? failRow(`${path} has no state file`);
      appendFileSync(indexFile(harness.dbOf(node), state.image), "x\n");
    },
    expectedError: /the index of .* does not match the tree/,
  };
}

export function deleteStateFile(at: string, node: number, path: string): RowFault {
  return {
    at,
    what: `the state of ${path} is deleted on server ${node}`,
    act: (harness) => rmSync(stateFile(harness.dbOf(node), path)),
    expectedError: /has no state file/,
  };
}

export function corruptSignature(at: string, node: number, path: string): RowFault {
  return {
    at,
    what: `a bit of the signature of ${path} changes on server ${node}`,
    act(harness) {
      const file = stateFile(harness.dbOf(node), path);
      const bytes = readFileSync(file);
      const signature = readState(file)?.signatures.at(-1)?.bytes ?? failRow(`${path} has no state file`);
      const offset = bytes.indexOf(signature);
      bytes[offset] = (bytes[offset] ?? 0) ^ 1;
      writeFileSync(file, bytes);
    },
    expectedError: /has no valid signature/,
  };
}

export function killServer(at: string, node: number): RowFault {
  return {
    at,
    what: `server ${node} is killed`,
    act: (harness) => harness.stop(node),
    expectedError: new RegExp(`server \\d+ has|page .* of server ${node}|the client exited with`),
  };
}

/** Returns a fault that changes a server's configuration before any server starts. */
export function misconfigure(
  what: string,
  act: (harness: InteropHarness) => void,
  expectedError: RegExp,
): RowFault {
  return { at: "configured", what, act, expectedError };
}

/** Returns a fault without an action. The row itself behaves differently once `scene.planted` is set. */
export function faultHandledByRow(at: string, what: string, expectedError: RegExp): RowFault {
  return { at, what, act: () => undefined, expectedError };
}
