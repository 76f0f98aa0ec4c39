/**
 * CBOR encoding of the optional `details` field, which accompanies `hosts` in a response.
 *
 * `hosts` only has the names from `peers.txt`. A name does not identify a server when several share it in DNS, and it
 * has no port, which a client behind a tunnel cannot infer.
 */
import type { MachineId } from "../../model/ids.ts";
import { fromHex } from "../../base/text.ts";
import { type Cbor, cborMap } from "../cbor/codec.ts";
import type { HostDetails } from "./message-types.ts";
import { readHosts, readMachineId, readCborFields, readUnsigned } from "../cbor/decoders.ts";

const PORT_MAX = 65_535;

/** Decodes the `details` field. It is only advisory, so a malformed value is treated as absent. */
export function readHostDetails(value: unknown): { readonly details?: HostDetails } {
  const fields = readCborFields(value);
  if (fields === null) return {};
  const machine = readMachineId(fields.get("machine_id"));
  const port = readUnsigned(fields.get("port")) ?? 0;
  const addresses = readHosts(fields.get("addresses"));
  if (machine === null || addresses === null || port === 0 || port > PORT_MAX) return {};
  return { details: { machine, port, addresses } };
}

export function cborOfHostDetails(details: HostDetails | undefined): Cbor | undefined {
  if (details === undefined) return undefined;
  return cborMap({
    machine_id: fromHex(details.machine),
    port: details.port,
    addresses: cborOfHosts(details.addresses),
  });
}

export function cborOfHosts(hosts: ReadonlyMap<MachineId, string>): Cbor {
  return new Map(Array.from(hosts, ([machine, name]) => [fromHex(machine), name]));
}
