/**
 * The control protocol between CLI commands and the background process of a mount: one JSON line per request and
 * response, over a Unix socket in the mount's state directory.
 *
 * If a command disconnects without finishing, its hold on the mount is released. Other releases speak this protocol
 * too, so its field names are frozen.
 */
import { openSync, rmSync } from "node:fs";
import { connect, createServer, type Socket } from "node:net";
import { join } from "node:path";
import { createInterface } from "node:readline";
import type { ImageId } from "../../../kernel/core/model/ids.ts";
import { closeQuietly, tryOr } from "../../process/io/os-error.ts";
import { removeQuietly } from "../../disk/remove-directory.ts";

/** A control request. On the wire, the field `ask` holds the request type. */
export type ControlRequest =
  /** Blocks writes to the mount until the command closes its control connection or sends its next request. */
  | { readonly ask: "hold" }
  /** Notifies the mount that its changes were uploaded as this image. */
  | { readonly ask: "settle"; readonly image: ImageId }
  | { readonly ask: "discard" }
  /** Unmounts without uploading. */
  | { readonly ask: "end" };

/**
 * A control response. `trouble` is the error message, or null on success. `note` is an additional message for the user.
 */
export type ControlResponse = { readonly trouble: string | null; readonly note?: string };

export type ControlServer = {
  /**
   * Stops accepting commands. Resolves once the last command has finished, because that command owns the changes until
   * then.
   */
  close(): Promise<void>;
};
export type ControlClient = {
  request(request: ControlRequest): Promise<ControlResponse>;
  close(): void;
  /** Resolves when either side closes the connection. */
  readonly closed: Promise<void>;
};

/** File name of the control socket, which exists while the directory is mounted. */
export const CONTROL_SOCKET_NAME = "control";
/** Error for a command that arrives just after an unmount. */
export const MOUNT_EXITED_MESSAGE = "the mount process has exited";
export const MOUNT_BUSY_MESSAGE = "another command is uploading its changes: try again when it has finished";

/**
 * Builds a short path to the socket through a descriptor of its directory, because socket paths are limited to 107
 * bytes. The path is valid until `close` is called.
 */
function openSocketPath(stateDirectory: string): { readonly name: string; readonly close: () => void } {
  const fd = openSync(stateDirectory, "r");
  let isOpen = true;
  const close = (): void => {
    if (isOpen) closeQuietly(fd);
    isOpen = false; // Avoid a double close if the connection fails after it was established.
  };
  return { name: `/proc/self/fd/${fd}/${CONTROL_SOCKET_NAME}`, close };
}

/**
 * Parses each line as JSON, and destroys the socket on invalid JSON, which a killed peer can leave. Socket errors are
 * ignored because `close` follows them.
 */
function onMessage(socket: Socket, handle: (message: unknown) => void): void {
  createInterface(socket)
    .on("error", () => {})
    .on("line", (line) => {
      const message = tryOr(undefined, (): unknown => JSON.parse(line));
      if (message === undefined) socket.destroy();
      else handle(message);
    });
}

/**
 * Starts the control server. Only one command at a time can hold the mount, and the others are refused meanwhile.
 * @param handleRequest   handles a request; `isConnected` returns true while the command is still connected
 * @param onHoldDropped  called when the holding command disconnects without an upload
 */
export function startControlServer(
  stateDirectory: string,
  handleRequest: (request: ControlRequest, isConnected: () => boolean) => Promise<ControlResponse>,
  onHoldDropped: () => void,
): Promise<ControlServer> {
  rmSync(join(stateDirectory, CONTROL_SOCKET_NAME), { force: true });
  const sockets = new Set<Socket>();
  let holder: Socket | null = null;
  /**
   * True while the mount is switching versions or discarding changes, which leaves the changes directory temporarily
   * inconsistent.
   */
  let isHandling = false;
  let onClosed: (() => void) | null = null;

  function closeIfFree(): void {
    if (onClosed === null || holder !== null || isHandling) return;
    for (const socket of sockets) socket.end();
    onClosed();
  }

  async function reply(socket: Socket, request: ControlRequest): Promise<ControlResponse> {
    if (onClosed !== null && holder !== socket) return { trouble: MOUNT_EXITED_MESSAGE };
    if (isHandling || (holder !== null && holder !== socket)) return { trouble: MOUNT_BUSY_MESSAGE };
    holder = request.ask === "hold" ? socket : null;
    isHandling = holder === null;
    return handleRequest(request, () => sockets.has(socket)).finally(() => (isHandling = false));
  }

  const server = createServer((socket) => {
    sockets.add(socket);
    socket.on("error", () => {}); // A `close` event always follows.
    socket.on("close", () => {
      sockets.delete(socket);
      if (holder !== socket) return;
      holder = null;
      onHoldDropped();
      closeIfFree();
    });
    onMessage(socket, (message) => {
      void reply(socket, message as ControlRequest).then((response) => {
        socket.write(`${JSON.stringify(response)}\n`);
        closeIfFree();
      });
    });
  });
  const { name, close } = openSocketPath(stateDirectory);
  return new Promise((done, fail) => {
    server.on("error", fail); // After `listen` succeeds, an error affects only one accept.
    server.listen(name, () => {
      close();
      done({
        close() {
          server.close();
          removeQuietly(join(stateDirectory, CONTROL_SOCKET_NAME));
          return new Promise((resolveClosed) => {
            onClosed = resolveClosed;
            closeIfFree();
          });
        },
      });
    });
  });
}

/** Connects to a mount's control socket. Resolves with null if no process is serving the mount. */
export function connectToMount(stateDirectory: string): Promise<ControlClient | null> {
  return new Promise((done) => {
    const opened = tryOr(null, () => openSocketPath(stateDirectory));
    if (opened === null) return done(null); // The state directory does not exist.
    const socket = connect(opened.name);
    const waiting: ((reply: ControlResponse) => void)[] = [];
    const failPending = (): void => {
      for (const respond of waiting.splice(0)) respond({ trouble: MOUNT_EXITED_MESSAGE });
    };
    socket.once("error", () => {
      opened.close();
      done(null);
    });
    socket.once("connect", () => {
      opened.close();
      onMessage(socket, (message) => waiting.shift()?.(message as ControlResponse));
      done({
        closed: new Promise((resolveClosed) => socket.once("close", () => resolveClosed())),
        request: (request) =>
          new Promise((respond) => {
            if (!socket.writable) return respond({ trouble: MOUNT_EXITED_MESSAGE });
            waiting.push(respond);
            socket.write(`${JSON.stringify(request)}\n`);
          }),
        close: () => socket.end(),
      });
    });
    socket.on("close", failPending);
  });
}
