/**
 * Persists the transfer counters across restarts, as a CBOR map of [bytes, blocks] pairs. They are only statistics, so
 * lost counters restart at zero.
 */
import { type Cbor, decodeCbor, encodeCbor } from "../wire/cbor.ts";
import { type Members, readMembers, readUnsigned } from "../wire/shape.ts";
import { readOwn, replaceFile, setAside } from "./own-file.ts";
import type { FileName, Handle, RootName, StorageProgram } from "./call.ts";
import { root } from "./calls.ts";
import type { Amount, DiskRequest, Transfer } from "./request.ts";

export const TRANSFER_FILE = "transfer" as FileName;
const BYTES_MAX = 4096;
const TAG = "counters";
const NOTHING: Amount = { bytes: 0, blocks: 0 };
export const NO_TRANSFER: Transfer = { fetched: NOTHING, reused: NOTHING, linked: NOTHING, served: NOTHING };

export function* saveTransfer(
  db: RootName,
  { transfer }: DiskRequest<"save_transfer">,
): StorageProgram<void> {
  const { fetched, reused, linked, served } = transfer;
  const cbor = new Map<string, Cbor>(
    Object.entries({ fetched, reused, linked, served }).map(([name, { bytes, blocks }]) => [
      name,
      [bytes, blocks],
    ]),
  );
  yield* replaceFile(yield* root(db), TRANSFER_FILE, encodeCbor(cbor), TAG);
}

export function* loadTransfer(
  db: Handle,
  tag: string,
  report: (what: string, backup: FileName) => void,
): StorageProgram<Transfer> {
  const own = yield* readOwn(db, TRANSFER_FILE, BYTES_MAX);
  if (own.kind === "missing") return NO_TRANSFER;
  const transfer = own.kind === "bytes" ? decodeTransfer(own.bytes) : null;
  if (transfer !== null) return transfer;
  const backup = yield* setAside(db, TRANSFER_FILE, tag);
  // This text becomes the problem's `about` field, which scripts may match, so keep it stable.
  report(`transfer counters unreadable, start at 0; kept as ${backup}`, backup);
  return NO_TRANSFER;
}

function decodeTransfer(bytes: Uint8Array): Transfer | null {
  const decoded = decodeCbor(bytes, "refuse");
  const members = decoded.ok ? readMembers(decoded.value) : null;
  if (members === null) return null;
  const [fetched, reused, linked, served] = ["fetched", "reused", "linked", "served"].map((name) =>
    readAmount(members, name),
  );
  return fetched && reused && linked && served ? { fetched, reused, linked, served } : null;
}

function readAmount(members: Members, name: string): Amount | null {
  const value = members.get(name);
  if (!Array.isArray(value) || value.length !== 2) return null;
  const [bytes, blocks] = value.map(readUnsigned);
  return typeof bytes === "number" && typeof blocks === "number" ? { bytes, blocks } : null;
}
