/**
 * An ssh-agent client that lists the agent's Ed25519 keys and signs with them. The private keys never leave the agent.
 *
 * The agent may prompt its user before it signs (`ssh-add -c`), so only the list request has a timeout. We need just
 * these two requests of the protocol, and send each on its own connection.
 *
 * Source: draft-ietf-sshm-ssh-agent, sections 3.5 and 3.6.
 */
import { connect } from "node:net";
import { brief, shown } from "../config/problem.ts";
import { errnoOf } from "../os-error.ts";
import { fieldsOf, stringField, uint32Field } from "./fields.ts";
import { AgentRefused, type SigningKey } from "./private.ts";
import { keyOfBlob, printFingerprint } from "./public.ts";

const LIST_MS = 5_000;
const ANSWER_BYTES_MAX = 256 * 1024; // The same limit as in OpenSSH.
const SIGNATURE_BYTES = 64;
const LIST = 11;
const LISTED = 12;
const SIGN = 13;
const SIGNED = 14;
const FAILED = 5;
const NO_FLAGS = 0;

/** Returns the agent's Ed25519 keys in the agent's order, or an error message if they cannot be listed. */
export async function agentKeys(socket: string, isOptional = false): Promise<readonly SigningKey[] | string> {
  let listed: Buffer;
  try {
    listed = await ask(socket, LIST, [], LISTED, AbortSignal.timeout(LIST_MS));
  } catch (error) {
    return brief(wordsOf(error));
  }
  const fields = fieldsOf(listed);
  const keys: SigningKey[] = [];
  for (let left = fields.uint32(); left > 0 && !fields.isTruncated(); left--) {
    const blob = fields.string();
    const comment = fields.string().toString();
    const parsed = keyOfBlob(blob);
    if (typeof parsed === "string") continue; // Skip keys that are not Ed25519.
    const name = `key ${printFingerprint(parsed.key)}${comment === "" ? "" : ` ${shown(comment)}`}`;
    keys.push({
      publicKey: parsed.key,
      comment,
      sign: (bytes) => signedBy(socket, blob, name, bytes),
      agent: { isOptional },
    });
  }
  return keys;
}

/** @param name  identifies the key in error messages, in the format of `ssh-add -l` */
async function signedBy(socket: string, blob: Buffer, name: string, bytes: Uint8Array): Promise<Uint8Array> {
  const asked = [stringField(blob), stringField(bytes), uint32Field(NO_FLAGS)];
  const answer = await ask(socket, SIGN, asked, SIGNED).catch((error: unknown) => {
    throw new AgentRefused(`${name}: ${brief(wordsOf(error))}`);
  });
  const fields = fieldsOf(fieldsOf(answer).string());
  fields.string(); // Skip the signature type.
  const signature = fields.string();
  if (signature.length === SIGNATURE_BYTES) return new Uint8Array(signature);
  throw new AgentRefused(`${name}: the agent did not return an Ed25519 signature`);
}

function wordsOf(error: unknown): string {
  if (error instanceof Error && error.name === "AbortError") return `no response within ${LIST_MS / 1_000} s`;
  return error instanceof Error && !("code" in error) ? error.message : errnoOf(error);
}

/**
 * Sends one request and resolves with the response body. Rejects if there is no response, or if its type is not
 * `expected`.
 */
function ask(
  socket: string,
  type: number,
  fields: readonly Buffer[],
  expected: number,
  signal?: AbortSignal,
): Promise<Buffer> {
  return new Promise((done, failed) => {
    const link = connect({ path: socket, ...(signal === undefined ? {} : { signal }) });
    let came = Buffer.alloc(0);
    const fail = (why: string): void => void link.destroy(new Error(why));
    link.on("error", failed);
    // This has no effect once the promise is resolved.
    link.on("close", () => failed(new Error("the agent closed the connection")));
    link.on("data", (bytes: Buffer) => {
      came = Buffer.concat([came, bytes]);
      if (came.length < 5) return;
      const length = came.readUInt32BE();
      if (length > ANSWER_BYTES_MAX || length === 0) return fail("invalid response");
      if (came.length < 4 + length) return;
      if (came[4] === FAILED) return fail("refused");
      if (came[4] !== expected) return fail("invalid response");
      done(came.subarray(5, 4 + length));
      link.destroy();
    });
    link.write(stringField(Buffer.concat([Buffer.of(type), ...fields])));
  });
}
