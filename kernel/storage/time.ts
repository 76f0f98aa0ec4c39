/**
 * `time` in the database: what the wall clock showed a moment ago, so that a start sees that it was set meanwhile. A CBOR
 * map of milliseconds since 1970, and of a check of them. Damaged it says nothing. Beside them stand the directories whose
 * keep list has had names: an empty one does not count there, since its writer may have stopped half way.
 */
import { blake2b } from "@noble/hashes/blake2.js";
import type { UnixMs } from "../ids.ts";
import { equalBytes } from "../text.ts";
import { type Cbor, decodeCbor, encodeCbor } from "../wire/cbor.ts";
import { readBytes, readMembers, readText, readUnsigned } from "../wire/shape.ts";
import { readOwn, replaceFile, setAside } from "./own-file.ts";
import type { FileName, Handle, RootName, StorageProgram } from "./call.ts";
import { root } from "./calls.ts";
import type { DiskRequest, LastRun } from "./request.ts";

export const TIME_FILE = "time" as FileName;
const BYTES_MAX = 256 * 1024; // a number and a check have less than 50, the name of a directory at most 255
const LISTED_MAX = 1_000; // directories that are remembered
const TAG = "clock";
const CHECK_BYTES = 16; // against damage, not against people

export function* saveTime(db: RootName, { time, listed }: DiskRequest<"save_time">): StorageProgram<void> {
  const members = new Map<string, Cbor>([
    ["time", time],
    ["check", checkOf(time)],
    ...(listed.length === 0 ? [] : ([["listed", listed.slice(0, LISTED_MAX)]] as const)),
  ]);
  yield* replaceFile(yield* root(db), TIME_FILE, encodeCbor(members), TAG);
}

/** Null where the file does not say: then it is set aside. Where there is none, no server has run. */
export function* loadTime(
  db: Handle,
  tag: string,
  report: (what: string, backup: FileName) => void,
): StorageProgram<Pick<LastRun, "ranUntil" | "listed"> | null> {
  const own = yield* readOwn(db, TIME_FILE, BYTES_MAX);
  if (own.kind === "missing") return { ranUntil: null, listed: [] };
  const read = own.kind === "bytes" ? decodeTime(own.bytes) : null;
  if (read !== null) return read;
  const backup = yield* setAside(db, TIME_FILE, tag);
  // The text before the colon becomes the `about` of the problem, which scripts may match.
  report(`when this server last ran is unreadable: kept as ${backup}`, backup);
  return null;
}

function decodeTime(bytes: Uint8Array): Pick<LastRun, "ranUntil" | "listed"> | null {
  const decoded = decodeCbor(bytes, "refuse");
  const members = decoded.ok ? readMembers(decoded.value) : null;
  const time = readUnsigned(members?.get("time"));
  const check = readBytes(members?.get("check"), CHECK_BYTES);
  if (time === null || check === null || !equalBytes(check, checkOf(time))) return null;
  const listed = members?.get("listed");
  const keys = Array.isArray(listed) ? (listed as readonly unknown[]).map(readText) : [];
  return { ranUntil: time as UnixMs, listed: keys.filter((key) => key !== null) };
}

function checkOf(time: number): Uint8Array {
  return blake2b(encodeCbor(time), { dkLen: CHECK_BYTES });
}
