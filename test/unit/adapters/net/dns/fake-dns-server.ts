/** A minimal DNS server that serves A and SRV records for made-up names. */
import { createSocket } from "node:dgram";

export type DnsRecords = Readonly<
  Record<string, { readonly a?: readonly string[]; readonly srv?: readonly (readonly [string, number])[] }>
>;

const [A, SRV] = [1, 33];
const NAME_ERROR = 3;

/** Starts the server, and returns its `IP:PORT` address and a function that stops it. */
export async function startFakeDnsServer(
  records: DnsRecords,
): Promise<{ readonly address: string; readonly close: () => void }> {
  const socket = createSocket("udp4");
  socket.on("message", (query, from) => {
    let end = 12;
    const labels: string[] = [];
    for (let length = query[end] ?? 0; length > 0; length = query[end] ?? 0) {
      labels.push(query.toString("latin1", end + 1, end + 1 + length));
      end += 1 + length;
    }
    const type = query.readUInt16BE(end + 1);
    const entry = records[labels.join(".")];
    const answers =
      type === A
        ? (entry?.a ?? []).map((ip) => Buffer.from(ip.split(".").map(Number)))
        : type === SRV
          ? (entry?.srv ?? []).map(([target, port]) => srvData(target, port))
          : [];
    const header = Buffer.alloc(12);
    query.copy(header, 0, 0, 2);
    header.writeUInt16BE(0x8180 | (entry === undefined ? NAME_ERROR : 0), 2);
    header.writeUInt16BE(1, 4);
    header.writeUInt16BE(answers.length, 6);
    const resourceRecords = answers.map((data) => {
      const prefix = Buffer.from([0xc0, 12, 0, type, 0, 1, 0, 0, 0, 60, 0, data.length]);
      return Buffer.concat([prefix, data]);
    });
    socket.send(
      Buffer.concat([header, query.subarray(12, end + 5), ...resourceRecords]),
      from.port,
      from.address,
    );
  });
  await new Promise<void>((done) => socket.bind(0, "127.0.0.1", done));
  return { address: `127.0.0.1:${socket.address().port}`, close: () => socket.close() };
}

function srvData(target: string, port: number): Buffer {
  const header = Buffer.from([0, 1, 0, 1, port >> 8, port & 0xff]);
  const labels = target
    .split(".")
    .map((label) => Buffer.from(`${String.fromCharCode(label.length)}${label}`));
  return Buffer.concat([header, ...labels, Buffer.from([0])]);
}
