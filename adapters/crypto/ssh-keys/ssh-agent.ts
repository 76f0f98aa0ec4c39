/**
 * An ssh-agent client that lists the agent's Ed25519 keys and signs with them. The private keys never leave the agent.
 *
 * The agent may prompt its user before it signs (`ssh-add -c`), so only the list request has a timeout. We need just
 * these two requests of the protocol, and send each on its own connection.
 *
 * Source: draft-ietf-sshm-ssh-agent, sections 3.5 and 3.6.
 */
import { connect } from "node:net";
import { truncateMessage, quoteForMessage } from "../../config/config-problem.ts";
import { errnoOf } from "../../process/io/os-error.ts";
import { createSshReader, encodeSshString, encodeSshUint32 } from "./ssh-encoding.ts";
import { AgentRefused, type SigningKey } from "./private-keys.ts";
import { decodeKeyBlob, printFingerprint } from "./public-keys.ts";

const LIST_TIMEOUT_MS = 5_000;
const RESPONSE_BYTES_MAX = 256 * 1024; // The same limit as in OpenSSH.
const SIGNATURE_BYTES = 64;
const REQUEST_IDENTITIES = 11;
const IDENTITIES_ANSWER = 12;
const SIGN_REQUEST = 13;
const SIGN_RESPONSE = 14;
const AGENT_FAILURE = 5;
const NO_FLAGS = 0;

/** Returns the agent's Ed25519 keys in the agent's order, or an error message if they cannot be listed. */
export async function listAgentKeys(
  socket: string,
  isOptional = false,
): Promise<readonly SigningKey[] | string> {
  let response: Buffer;
  try {
    response = await sendRequest(
      socket,
      REQUEST_IDENTITIES,
      [],
      IDENTITIES_ANSWER,
      AbortSignal.timeout(LIST_TIMEOUT_MS),
    );
  } catch (error) {
    return truncateMessage(describeError(error));
  }
  const fields = createSshReader(response);
  const keys: SigningKey[] = [];
  for (let left = fields.uint32(); left > 0 && !fields.isTruncated(); left--) {
    const blob = fields.string();
    const comment = fields.string().toString();
    const parsed = decodeKeyBlob(blob);
    if (typeof parsed === "string") continue; // Skip keys that are not Ed25519.
    const name = `key ${printFingerprint(parsed.key)}${comment === "" ? "" : ` ${quoteForMessage(comment)}`}`;
    keys.push({
      publicKey: parsed.key,
      comment,
      sign: (bytes) => signWithAgent(socket, blob, name, bytes),
      agent: { isOptional },
    });
  }
  return keys;
}

/** @param name  identifies the key in error messages, in the format of `ssh-add -l` */
async function signWithAgent(
  socket: string,
  blob: Buffer,
  name: string,
  bytes: Uint8Array,
): Promise<Uint8Array> {
  const request = [encodeSshString(blob), encodeSshString(bytes), encodeSshUint32(NO_FLAGS)];
  const response = await sendRequest(socket, SIGN_REQUEST, request, SIGN_RESPONSE).catch((error: unknown) => {
    throw new AgentRefused(`${name}: ${truncateMessage(describeError(error))}`);
  });
  const fields = createSshReader(createSshReader(response).string());
  fields.string(); // Skip the signature type.
  const signature = fields.string();
  if (signature.length === SIGNATURE_BYTES) return new Uint8Array(signature);
  throw new AgentRefused(`${name}: the agent did not return an Ed25519 signature`);
}

function describeError(error: unknown): string {
  if (error instanceof Error && error.name === "AbortError")
    return `no response within ${LIST_TIMEOUT_MS / 1_000} s`;
  return error instanceof Error && !("code" in error) ? error.message : errnoOf(error);
}

/**
 * Sends one request and resolves with the response body. Rejects if there is no response, or if its type is not
 * `expected`.
 */
function sendRequest(
  socket: string,
  type: number,
  fields: readonly Buffer[],
  expected: number,
  signal?: AbortSignal,
): Promise<Buffer> {
  return new Promise((resolve, reject) => {
    const connection = connect({ path: socket, ...(signal === undefined ? {} : { signal }) });
    let received = Buffer.alloc(0);
    const fail = (reason: string): void => void connection.destroy(new Error(reason));
    connection.on("error", reject);
    // If the agent has already responded, the promise is resolved and this rejection has no effect.
    connection.on("close", () => reject(new Error("the agent closed the connection")));
    connection.on("data", (bytes: Buffer) => {
      received = Buffer.concat([received, bytes]);
      if (received.length < 5) return;
      const length = received.readUInt32BE();
      if (length > RESPONSE_BYTES_MAX || length === 0) return fail("invalid response");
      if (received.length < 4 + length) return;
      if (received[4] === AGENT_FAILURE) return fail("refused");
      if (received[4] !== expected) return fail("invalid response");
      resolve(received.subarray(5, 4 + length));
      connection.destroy();
    });
    connection.write(encodeSshString(Buffer.concat([Buffer.of(type), ...fields])));
  });
}
