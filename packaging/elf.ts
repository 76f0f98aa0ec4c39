/** Reads and extends 64-bit little-endian ELF executables. It runs no program, so it works for any CPU and on any system. */

const MAGIC = Buffer.from("\x7fELF\x02\x01", "latin1");
const ARCHITECTURES: Readonly<Record<number, string>> = { 62: "x64", 183: "arm64" };
const E_MACHINE = 18;
const E_PHOFF = 32;
const E_SHOFF = 40;
const E_PHNUM = 56;
const E_SHNUM = 60;
const FILE_HEADER_BYTES = 64;
const HEADER_BYTES = 56;
const ENTRY_BYTES = 16;
const NOTE_HEADER_BYTES = 12;
const NOTE_ALIGNMENT = 4;
/** The largest page size of arm64. */
const PAGE_BYTES = 0x10000;
const PT_LOAD = 1;
const PT_DYNAMIC = 2;
const PT_NOTE = 4;
const PT_PHDR = 6;
const PF_R = 4;
const DT_NEEDED = 1;
const DT_STRTAB = 5;

const alignUp = (value: number, alignment: number): number => Math.ceil(value / alignment) * alignment;
const typeOf = (header: Buffer): number => header.readUInt32LE(0);
const offsetOf = (header: Buffer): number => Number(header.readBigUInt64LE(8));
const addressOf = (header: Buffer): number => Number(header.readBigUInt64LE(16));
const memoryBytesOf = (header: Buffer): number => Number(header.readBigUInt64LE(40));

function encodeNote(name: string, content: Buffer): Buffer {
  const start = NOTE_HEADER_BYTES + alignUp(name.length + 1, NOTE_ALIGNMENT);
  const note = Buffer.alloc(start + alignUp(content.length, NOTE_ALIGNMENT));
  note.writeUInt32LE(name.length + 1, 0);
  note.writeUInt32LE(content.length, 4);
  note.write(name, NOTE_HEADER_BYTES);
  content.copy(note, start);
  return note;
}

/** Returns the CPU as Node.js names it, or null if the file is not an ELF executable for a supported one. */
export function architectureOf(elf: Buffer): string | null {
  if (elf.length < FILE_HEADER_BYTES || !elf.subarray(0, MAGIC.length).equals(MAGIC)) return null;
  return ARCHITECTURES[elf.readUInt16LE(E_MACHINE)] ?? null;
}

function splitTable(elf: Buffer, start: number, length: number, bytes: number): readonly Buffer[] {
  return Array.from({ length }, (_, at) => elf.subarray(start + at * bytes, start + (at + 1) * bytes));
}

function programHeadersOf(elf: Buffer): readonly Buffer[] {
  if (architectureOf(elf) === null) throw new Error("not an ELF file for x86-64 or arm64");
  return splitTable(elf, Number(elf.readBigUInt64LE(E_PHOFF)), elf.readUInt16LE(E_PHNUM), HEADER_BYTES);
}

/** Returns the names of the shared libraries that the executable links directly. */
export function neededLibrariesOf(elf: Buffer): readonly string[] {
  const headers = programHeadersOf(elf);
  const dynamic = headers.find((header) => typeOf(header) === PT_DYNAMIC);
  if (dynamic === undefined) return [];
  const entries = splitTable(elf, offsetOf(dynamic), memoryBytesOf(dynamic) / ENTRY_BYTES, ENTRY_BYTES);
  const valuesOf = (tag: number): readonly number[] =>
    entries.filter((entry) => typeOf(entry) === tag).map((entry) => Number(entry.readBigUInt64LE(8)));
  const [address = -1] = valuesOf(DT_STRTAB);
  const segment = headers.findLast((header) => typeOf(header) === PT_LOAD && addressOf(header) <= address);
  if (segment === undefined) throw new Error("the ELF file has no string table");
  const strings = elf.subarray(offsetOf(segment) + address - addressOf(segment));
  return valuesOf(DT_NEEDED).map((start) => strings.toString("latin1", start, strings.indexOf(0, start)));
}

/**
 * Appends a loaded note, which is where Node.js looks for an embedded application.
 *
 *   original file | padding | program headers, with a new PT_LOAD and PT_NOTE | note
 *
 * Nothing in the original moves. The usual tool, postject, rewrites the symbol hash table instead, and Node's manual
 * warns that the result may then be unable to load addons on arm64.
 */
export function appendNote(elf: Buffer, name: string, content: Buffer): Buffer {
  const headers = programHeadersOf(elf);
  const loads = headers.filter((header) => typeOf(header) === PT_LOAD);
  const [first] = loads;
  if (first === undefined) throw new Error("the ELF file has no loadable segment");
  // Linux before 5.18 finds the table in memory by its file offset, so the new segment keeps the first one's displacement.
  const base = addressOf(first) - offsetOf(first);
  const memoryEnd = Math.max(...loads.map((header) => addressOf(header) + memoryBytesOf(header)));
  const start = alignUp(Math.max(elf.length, memoryEnd - base), PAGE_BYTES);
  const encodeHeader = (type: number, offset: number, bytes: number, alignment: number): Buffer => {
    const header = Buffer.alloc(HEADER_BYTES);
    header.writeUInt32LE(type, 0);
    header.writeUInt32LE(PF_R, 4);
    const fields = [offset, base + offset, base + offset, bytes, bytes, alignment];
    for (const [at, field] of fields.entries()) header.writeBigUInt64LE(BigInt(field), 8 + at * 8);
    return header;
  };

  const note = encodeNote(name, content);
  const tableBytes = (headers.length + 2) * HEADER_BYTES;
  const table = [
    ...headers.map((each) => (typeOf(each) === PT_PHDR ? encodeHeader(PT_PHDR, start, tableBytes, 8) : each)),
    encodeHeader(PT_LOAD, start, tableBytes + note.length, PAGE_BYTES),
    encodeHeader(PT_NOTE, start + tableBytes, note.length, NOTE_ALIGNMENT),
  ];
  const result = Buffer.concat([elf, Buffer.alloc(start - elf.length), ...table, note]);
  result.writeBigUInt64LE(BigInt(start), E_PHOFF);
  result.writeUInt16LE(table.length, E_PHNUM);
  // `strip` rebuilds a file from its sections, which would lose the note. It leaves a file without sections unchanged.
  result.writeBigUInt64LE(0n, E_SHOFF);
  return result.fill(0, E_SHNUM, FILE_HEADER_BYTES);
}
