/**
 * Appends a loaded note to a 64-bit little-endian ELF executable, which is where Node.js looks for an embedded application.
 *
 *   original file | padding | program headers, with a new PT_LOAD and PT_NOTE | note
 *
 * Nothing in the original moves. The usual tool, postject, rewrites the symbol hash table instead, and Node's manual
 * warns that the result may then be unable to load addons on arm64.
 */

const MAGIC = Buffer.from("\x7fELF\x02\x01", "latin1");
const E_PHOFF = 32;
const E_PHNUM = 56;
const HEADER_BYTES = 56;
const NOTE_HEADER_BYTES = 12;
const NOTE_ALIGNMENT = 4;
/** The largest page size of arm64. */
const PAGE_BYTES = 0x10000;
const PT_LOAD = 1;
const PT_NOTE = 4;
const PT_PHDR = 6;
const PF_R = 4;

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

export function appendNote(elf: Buffer, name: string, content: Buffer): Buffer {
  if (!elf.subarray(0, MAGIC.length).equals(MAGIC)) throw new Error("not a 64-bit little-endian ELF file");
  const tableOffset = Number(elf.readBigUInt64LE(E_PHOFF));
  const headers = Array.from({ length: elf.readUInt16LE(E_PHNUM) }, (_, at) =>
    elf.subarray(tableOffset + at * HEADER_BYTES, tableOffset + (at + 1) * HEADER_BYTES),
  );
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
  return result;
}
