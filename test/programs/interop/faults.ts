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
import { indexFile, readState, stateFile } from "./disk.ts";
import type { Plant } from "./row.ts";
import type { Scene } from "./scene.ts";
import { wrong } from "./wrong.ts";

/** Flips one bit of a file on a server's disk, and preserves the file's mode and times. */
export function flipped(at: string, node: number, path: string, file: string): Plant {
  return {
    at,
    what: `a byte of ${path}${file} changes on server ${node}`,
    act(scene) {
      const full = `${scene.imageDirectoryOf(node, path)}${file}`;
      const { atimeMs, mtimeMs, mode } = statSync(full);
      const bytes = readFileSync(full);
      bytes[0] = (bytes[0] ?? 0) ^ 1;
      rmSync(full); // Unlink first, because the inode may be shared with another version that must stay intact.
      writeFileSync(full, bytes);
      chmodSync(full, mode & 0o777);
      utimesSync(full, atimeMs / 1_000, mtimeMs / 1_000);
    },
    expectedError: /has other bytes/,
  };
}

export function modeLost(at: string, node: number, path: string, file: string): Plant {
  return {
    at,
    what: `${path}${file} loses its executable bit on server ${node}`,
    act: (scene) => chmodSync(`${scene.imageDirectoryOf(node, path)}${file}`, 0o644),
    expectedError: /has mode 644/,
  };
}

export function touched(at: string, node: number, path: string, file: string): Plant {
  return {
    at,
    what: `${path}${file} gets the current time on server ${node}`,
    act(scene) {
      // Add a fraction of a millisecond, as the timestamp of a real write would have.
      const now = Date.now() / 1_000 + 0.000_5;
      utimesSync(`${scene.imageDirectoryOf(node, path)}${file}`, now, now);
    },
    expectedError: /has the time/,
  };
}

export function added(at: string, node: number, path: string): Plant {
  return {
    at,
    what: `a stray file appears in ${path} on server ${node}`,
    act: (scene) => writeFileSync(`${scene.imageDirectoryOf(node, path)}/stray`, "stray"),
    expectedError: /is not in the tree/,
  };
}

export function removed(at: string, node: number, path: string, file: string): Plant {
  return {
    at,
    what: `${path}${file} is deleted on server ${node}`,
    act: (scene) => rmSync(`${scene.imageDirectoryOf(node, path)}${file}`, { recursive: true }),
    expectedError: /is missing/,
  };
}

/** Appends a line to an image's stored index, and leaves the image's files intact. */
export function indexCut(at: string, node: number, path: string): Plant {
  return {
    at,
    what: `the index of ${path} gets an extra line on server ${node}`,
    act(scene) {
      const state = readState(stateFile(scene.dbOf(node), path)) ?? wrong(`there is no state of ${path}`);
      appendFileSync(indexFile(scene.dbOf(node), state.image), "x\n");
    },
    expectedError: /the index of .* is not what the tree makes/,
  };
}

export function stateGone(at: string, node: number, path: string): Plant {
  return {
    at,
    what: `the state of ${path} is deleted on server ${node}`,
    act: (scene) => rmSync(stateFile(scene.dbOf(node), path)),
    expectedError: /there is no state/,
  };
}

export function signatureBroken(at: string, node: number, path: string): Plant {
  return {
    at,
    what: `a bit of the signature of ${path} changes on server ${node}`,
    act(scene) {
      const file = stateFile(scene.dbOf(node), path);
      const bytes = readFileSync(file);
      const signature = readState(file)?.signatures.at(-1)?.bytes ?? wrong(`there is no state of ${path}`);
      const place = bytes.indexOf(signature);
      bytes[place] = (bytes[place] ?? 0) ^ 1;
      writeFileSync(file, bytes);
    },
    expectedError: /no signature .* holds/,
  };
}

export function killed(at: string, node: number): Plant {
  return {
    at,
    what: `server ${node} is killed`,
    act: (scene) => scene.stop(node),
    expectedError: new RegExp(`server \\d+ has|page .* of server ${node}|the client ended with`),
  };
}

/** Returns a fault that changes a server's configuration before any server starts. */
export function configured(what: string, act: (scene: Scene) => void, says: RegExp): Plant {
  return { at: "configured", what, act, expectedError: says };
}

/** Returns a fault without an action. The row itself behaves differently once `scene.planted` is set. */
export function otherwise(at: string, what: string, says: RegExp): Plant {
  return { at, what, act: () => undefined, expectedError: says };
}
