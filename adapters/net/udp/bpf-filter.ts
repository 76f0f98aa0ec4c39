/**
 * Builds a classic BPF socket filter that accepts datagrams from given addresses. Linux drops all others before they
 * cost us a copy or an event loop iteration.
 */
import type { Address } from "../../../kernel/core/model/ids.ts";
import { splitAddress } from "../address.ts";
import { addressBytes } from "../../process/libc.ts";

const INSTRUCTIONS_MAX = 4_096; // Linux rejects longer BPF programs.
const NETWORK_HEADER = 0xfff0_0000; // Offsets above this base are relative to the IP header.
const SOURCE_PORT = 0; // Plain offsets are relative to the UDP header.
const SOURCE_4 = NETWORK_HEADER + 12;
const SOURCE_6 = NETWORK_HEADER + 8;
const VERSION_4 = 0x40;

const LOAD_BYTE = 0x30;
const LOAD_HALF = 0x28;
const LOAD_WORD = 0x20;
const AND = 0x54;
const JUMP = 0x05;
const JUMP_EQUAL = 0x15;
const RETURN = 0x06;

type BpfInstruction = readonly [code: number, ifTrue: number, ifFalse: number, value: number];
const PASS: BpfInstruction = [RETURN, 0, 0, 0xffff_ffff]; // The value is the number of bytes to accept.
const DROP: BpfInstruction = [RETURN, 0, 0, 0];

/**
 * Builds a filter that accepts any combination of the hosts and ports in `addresses`. Returns null if there are too
 * many.
 */
export function buildSourceFilter(addresses: Iterable<Address>): Uint8Array | null {
  const ports = new Set<number>();
  const hosts = new Set<string>();
  for (const address of addresses) {
    const { host, port } = splitAddress(address);
    ports.add(port);
    hosts.add(host);
  }
  const ipv4Checks: BpfInstruction[] = [[LOAD_WORD, 0, 0, SOURCE_4]];
  const ipv6Checks: BpfInstruction[] = [];
  for (const host of hosts) {
    const bytes = addressBytes(host);
    const words = Array.from({ length: bytes.length / 4 }, (_, at) => bytes.readUInt32BE(at * 4));
    const [first = 0] = words;
    if (words.length === 1) ipv4Checks.push([JUMP_EQUAL, 0, 1, first], PASS);
    else {
      for (const [at, word] of words.entries())
        ipv6Checks.push([LOAD_WORD, 0, 0, SOURCE_6 + at * 4], [JUMP_EQUAL, 0, 7 - at * 2, word]);
      ipv6Checks.push(PASS);
    }
  }
  const portChecks = [...ports].flatMap((port, at): BpfInstruction[] => [
    [JUMP_EQUAL, 0, 1, port],
    [JUMP, 0, 0, (ports.size - at - 1) * 2 + 1],
  ]);
  const program: readonly BpfInstruction[] = [
    [LOAD_HALF, 0, 0, SOURCE_PORT],
    ...portChecks,
    DROP,
    [LOAD_BYTE, 0, 0, NETWORK_HEADER],
    [AND, 0, 0, 0xf0],
    [JUMP_EQUAL, 1, 0, VERSION_4],
    [JUMP, 0, 0, ipv4Checks.length + 1],
    ...ipv4Checks,
    DROP,
    ...ipv6Checks,
    DROP,
  ];
  return program.length > INSTRUCTIONS_MAX ? null : encodeProgram(program);
}

/** Encodes each instruction as eight bytes in native byte order. */
function encodeProgram(program: readonly BpfInstruction[]): Uint8Array {
  const bytes = new Uint8Array(program.length * 8);
  const [codes, values] = [new Uint16Array(bytes.buffer), new Uint32Array(bytes.buffer)];
  for (const [at, [code, ifTrue, ifFalse, value]] of program.entries()) {
    codes[at * 4] = code;
    bytes.set([ifTrue, ifFalse], at * 8 + 2);
    values[at * 2 + 1] = value;
  }
  return bytes;
}
