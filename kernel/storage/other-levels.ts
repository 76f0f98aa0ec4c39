/**
 * Which images the files of the database promise, whatever `num-levels` is now. Where it was another one, an image may
 * stand in the place of a folder, or a folder in that of an image: what is promised first is kept, as it is.
 */
import { type VPath, joinVPath, keyOf, nameOf, suffixOf } from "../ids.ts";
import { type ByteString, textOfByteString } from "../text.ts";
import type { FileName, Handle, StorageProgram } from "./call.ts";
import { checkpoint, list, openDirectory, statName, unless, using, usingMadePath } from "./calls.ts";
import { imageName, promiseFile, keyFolders, stateFile } from "./names.ts";
import { refuse } from "./refusal.ts";

export type Role = { readonly name: ByteString; readonly of: "state" | "promised" | "floor" };

const SUFFIXES = [
  [".new.state", "promised"],
  [".state", "state"],
  [".floor", "floor"],
] as const;

export function roleOf(file: FileName): Role | null {
  if (file.startsWith(".")) return null;
  for (const [suffix, of] of SUFFIXES) {
    if (!file.endsWith(suffix)) continue;
    const name = file.slice(0, -suffix.length);
    return name === "" ? null : { name: name as ByteString, of };
  }
  return null;
}

export function below(path: VPath, name: ByteString): VPath | null {
  const text = textOfByteString(name);
  return text === null ? null : joinVPath(path, text);
}

/** The image that needs an index because of this file. */
export function promisedBy(path: VPath, file: FileName): VPath | null {
  const role = roleOf(file);
  return role === null || role.of === "floor" ? null : below(path, role.name);
}

/** The first image that is promised anywhere below `path`, whose states are in the folder `name`, if there is one. */
export function* promisedBelow(dir: Handle, name: FileName, path: VPath): StorageProgram<VPath | null> {
  const there = yield* unless("missing", statName(dir, name));
  if (there?.kind !== "directory") return null;
  return yield* using(openDirectory(dir, name), (handle) => firstPromised(handle, path));
}

function* firstPromised(dir: Handle, path: VPath): StorageProgram<VPath | null> {
  for (const name of yield* list(dir)) {
    yield* checkpoint();
    const { kind } = yield* statName(dir, name);
    const inner = below(path, name);
    let found: VPath | null = null;
    if (kind === "file") found = promisedBy(path, name);
    if (kind === "directory" && inner !== null)
      found = yield* using(openDirectory(dir, name), (handle) => firstPromised(handle, inner));
    if (found !== null) return found;
  }
  return null;
}

/** Refuses what would take the tree of this path away, when images are in it that are promised. */
export function* spareBelow(states: Handle, path: VPath): StorageProgram<void> {
  const kept = yield* promisedBelow(states, imageName(nameOf(path)), path);
  if (kept !== null) refuseFor(kept);
}

/**
 * Uses the folder of an image's states, made when it is missing, as is each on the way there. Refuses where one of them
 * would be beside the state of an image: whatever is below it would be written into its tree.
 */
export function* usingStates<T>(
  db: Handle,
  path: VPath,
  use: (states: Handle) => StorageProgram<T>,
): StorageProgram<T> {
  const groups = suffixOf(path).slice(0, -1);
  return yield* usingMadePath(db, keyFolders(path), (dir) =>
    usingGroups(dir, `/${keyOf(path)}`, groups, use),
  );
}

function* usingGroups<T>(
  dir: Handle,
  base: string,
  [name, ...rest]: readonly string[],
  use: (states: Handle) => StorageProgram<T>,
): StorageProgram<T> {
  if (name === undefined) return yield* use(dir);
  const path = `${base}/${name}`;
  // No image has a name without room for its files, as a folder from before may have.
  if (yield* unless("name_too_long", isPromised(dir, name))) refuseFor(path);
  return yield* usingMadePath(dir, [imageName(name)], (inner) => usingGroups(inner, path, rest, use));
}

function* isPromised(dir: Handle, name: string): StorageProgram<boolean> {
  for (const file of [stateFile(name), promiseFile(name)])
    if ((yield* unless("missing", statName(dir, file)))?.kind === "file") return true;
  return false;
}

function refuseFor(path: string): never {
  refuse("images_of_other_levels", `${path} was stored before num-levels was changed`);
}
