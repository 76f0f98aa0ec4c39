/**
 * Runs a client state machine against real sockets and disks until it stops.
 *
 * Commands import this module lazily, because `--help` needs neither sockets nor native code. They import it before
 * they create the state machine, so that the loading time does not count against its deadline.
 */
import { assert } from "../../../kernel/core/base/assert.ts";
import {
  createSurvey,
  step,
  type SurveyConfig,
  type SurveyState,
  wakeAt,
} from "../../../kernel/client/survey/survey.ts";
import { LIST_PAGE_BYTES_MAX } from "../../../kernel/boundary/status/status-page-parser.ts";
import type { Features } from "../../../kernel/core/features/feature.ts";
import type { UploaderReport } from "../../../kernel/boundary/upload-events.ts";
import { createClock, now } from "../../runtime/clock.ts";
import { createDigester } from "../../crypto/primitives/digester.ts";
import { createCompressor } from "../../net/compression/brotli.ts";
import { createDriver, type Driver } from "../../runtime/driver.ts";
import type { SigningKey } from "../../crypto/ssh-keys/private-keys.ts";
import { createKeySigner, type Signature } from "../../crypto/ssh-keys/key-signer.ts";
import { POOLED_PORTS } from "../../runtime/pool-driver.ts";
import type { Machine, Storage, BlockSink, Ports } from "../../runtime/ports.ts";
import { createVerifier } from "../../crypto/primitives/signature-verifier.ts";
import { type OwnSignatureVerifier, withOwnSignatures } from "../trust/own-signatures.ts";
import type { ClusterAccess } from "./cluster-access.ts";
import { leasePool, type PageOptions } from "./pool-lease.ts";

export type ClientDriverOptions = {
  readonly access: ClusterAccess;
  /** The protocol extensions that the client supports in addition to the 0.6.12 protocol. */
  readonly features: Features;
  readonly storage?: Storage;
  readonly keys?: readonly SigningKey[];
  readonly report?: (report: UploaderReport) => void;
  /** Stops the state machine early when aborted. */
  readonly stop?: AbortSignal | undefined;
  /**
   * Used only by mounts. Called once the state machine accepts block requests, with the function that submits them. The
   * fetched blocks go to `taker`.
   */
  readonly ready?: (feed: Driver["feed"]) => void;
  readonly taker?: BlockSink;
  /** True if servers hold the machine's requests on purpose, which the pool must not take for unresponsiveness. */
  readonly awaitsPushes?: boolean;
  readonly pages?: PageOptions;
};

type SharedPorts = Pick<Ports, "digester" | "compressor"> & { readonly verifier: OwnSignatureVerifier };
let sharedPorts: Promise<SharedPorts> | null = null;

async function createSharedPorts(): Promise<SharedPorts> {
  return {
    digester: await createDigester(),
    compressor: createCompressor(),
    verifier: withOwnSignatures(createVerifier()),
  };
}

export async function runClientMachine(
  machine: Machine,
  {
    access,
    features,
    storage,
    keys = [],
    report = () => {},
    stop,
    ready,
    taker,
    pages,
    awaitsPushes = false,
  }: ClientDriverOptions,
): Promise<void> {
  const clock = createClock();
  const shared = await (sharedPorts ??= createSharedPorts());
  const { signal } = access;
  signal.throwIfAborted();
  let abort = (): void => {};
  let driver: Driver | null = null;
  const requestStop = (): void => driver?.feed({ kind: "stop" });
  const lease = leasePool(access, (event) => driver?.feed(event), {
    features,
    awaitsPushes,
    bytesMax: LIST_PAGE_BYTES_MAX,
    ...pages,
  });
  try {
    await new Promise<void>((stopped, reject) => {
      access.onFailure = reject;
      abort = () => reject(signal.reason);
      signal.addEventListener("abort", abort);
      const step: Machine["step"] = (event, at) => {
        if (driver === null) return []; // Ports still complete their work after the run has ended.
        try {
          return lease.submit(machine.step(event, at));
        } catch (bug) {
          // In a socket's callback, this would be uncaught, and would end the program that uses the library.
          driver = null;
          reject(bug);
          return [];
        }
      };
      driver = createDriver(
        { ...machine, step },
        {
          clock,
          ...POOLED_PORTS,
          storage: storage ?? { run: () => assert(false, "a machine that uses the disk is given storage") },
          ...shared,
          signer: {
            sign: (payloads, done) =>
              void signAll(keys, payloads, access, shared.verifier).then(done, reject),
          },
          reporter: { report },
          tracer: { trace: () => {} },
          ...(taker === undefined ? {} : { taker }),
          ready: () => ready?.((event) => driver?.feed(event)),
          stopped,
          datagrams: { send: () => assert(false, "only servers send datagrams") },
        },
      );
      stop?.addEventListener("abort", requestStop);
      driver.feed({ kind: "wake" });
    });
  } finally {
    signal.removeEventListener("abort", abort);
    stop?.removeEventListener("abort", requestStop);
    driver = null;
    lease.end();
    clock.close();
  }
}

export async function runSurveyMachine(
  config: SurveyConfig,
  access: ClusterAccess,
  pages: ClientDriverOptions["pages"] = {},
): Promise<SurveyState> {
  return access.pool.limit("survey", config.deadlineMs, access.signal, async (deadlineMs) => {
    const state = createSurvey({ ...config, deadlineMs }, now());
    await runClientMachine(
      { step: (event, at) => step(state, event, at), wakeAt: () => wakeAt(state) },
      { access, features: access.pool.features, pages },
    );
    return state;
  });
}

async function signAll(
  keys: readonly SigningKey[],
  payloads: readonly Uint8Array[],
  access: ClusterAccess,
  verifier: OwnSignatureVerifier,
): Promise<readonly (readonly Signature[])[]> {
  const signer = createKeySigner(access.warn);
  const all: (readonly Signature[])[] = [];
  for (const payload of payloads) {
    const signatures = await signer.sign(keys, payload);
    verifier.recordOwn(payload, signatures);
    all.push(signatures);
  }
  return all;
}
