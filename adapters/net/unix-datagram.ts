/** Sends datagrams to a socket that has a path, for which Node has no function. */
import koffi from "koffi";
import { closeQuietly } from "../os-error.ts";

const AF_UNIX = 1;
const SOCK_DGRAM_CLOEXEC = 0o2000002;
const MSG_DONTWAIT = 0x40;
const MSG_NOSIGNAL = 0x4000;
const PATH_BYTES_MAX = 107; // of sockaddr_un, which has a NUL behind it

const libc = koffi.load("libc.so.6");
const socketC = libc.func("int socket(int domain, int type, int protocol)");
const sendtoC = libc.func(
  "long sendto(int fd, uint8_t *data, size_t length, int flags, uint8_t *address, uint32_t addressLength)",
);

/**
 * Whether the system has taken the datagram. Never waits.
 *
 * @param path  of the socket; with `@` in front the name of one without a file
 */
export function sendToPath(path: string, text: string): boolean {
  const address = addressOf(path);
  if (address === null) return false;
  const fd = Number(socketC(AF_UNIX, SOCK_DGRAM_CLOEXEC, 0));
  if (fd < 0) return false;
  const data = Buffer.from(text);
  const sent = Number(sendtoC(fd, data, data.length, MSG_DONTWAIT | MSG_NOSIGNAL, address, address.length));
  closeQuietly(fd);
  return sent === data.length;
}

/** `struct sockaddr_un`: unix(7). */
export function addressOf(path: string): Buffer | null {
  const name = Buffer.from(path.replace(/^@/, "\0"));
  if (!/^[/@]./.test(path) || name.length > PATH_BYTES_MAX) return null;
  return Buffer.concat([new Uint8Array(new Uint16Array([AF_UNIX]).buffer), name]);
}
