/** Sends datagrams to a Unix domain socket through libc, because Node has no API for this. */
import koffi from "koffi";
import { closeQuietly } from "../../process/io/os-error.ts";

const AF_UNIX = 1;
const SOCK_DGRAM_CLOEXEC = 0o2000002;
const MSG_DONTWAIT = 0x40;
const MSG_NOSIGNAL = 0x4000;
const PATH_BYTES_MAX = 107; // The size of `sun_path`, less its terminating NUL.

const libc = koffi.load("libc.so.6");
const socketC = libc.func("int socket(int domain, int type, int protocol)");
const sendtoC = libc.func(
  "long sendto(int fd, uint8_t *data, size_t length, int flags, uint8_t *address, uint32_t addressLength)",
);

/**
 * Sends one datagram without blocking. Returns true if the operating system accepted it.
 *
 * @param path  the socket's path, or `@` followed by the name of an abstract socket
 */
export function sendUnixDatagram(path: string, text: string): boolean {
  const address = unixSocketAddress(path);
  if (address === null) return false;
  const fd = Number(socketC(AF_UNIX, SOCK_DGRAM_CLOEXEC, 0));
  if (fd < 0) return false;
  const data = Buffer.from(text);
  const sent = Number(sendtoC(fd, data, data.length, MSG_DONTWAIT | MSG_NOSIGNAL, address, address.length));
  closeQuietly(fd);
  return sent === data.length;
}

/** Builds a `struct sockaddr_un` (see unix(7)). Returns null if the path is invalid. */
export function unixSocketAddress(path: string): Buffer | null {
  const name = Buffer.from(path.replace(/^@/, "\0"));
  if (!/^[/@]./.test(path) || name.length > PATH_BYTES_MAX) return null;
  return Buffer.concat([new Uint8Array(new Uint16Array([AF_UNIX]).buffer), name]);
}
