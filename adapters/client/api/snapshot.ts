/** Lets the function that computes a patch read the files of exactly the version that the patch will replace. */
import type { ReadErrorCode } from "../../../kernel/client/read/reader.ts";
import type { BaseVersion } from "../../../kernel/client/update/read-base.ts";
import { errorResult } from "../../../kernel/core/base/result.ts";
import type { ByteString } from "../../../kernel/core/base/text.ts";
import { findFile, firstBlockOf } from "../../../kernel/core/index/accessors.ts";
import { obstacleAt } from "../../../kernel/core/index/trees/overlay.ts";
import type { VPath } from "../../../kernel/core/model/ids.ts";
import { ErrnoError } from "../../process/io/os-error.ts";
import { openVersion } from "../blocks/open-version.ts";
import { formatReadError } from "../read/read-errors.ts";
import { quoted, textOfPath } from "../report/text-formatting.ts";
import { NO_TRUST } from "../trust/trusted-keys.ts";
import { checkOptions, decodeContent, fileArgument, usageError } from "./arguments.ts";
import type { Call } from "./call.ts";
import type * as api from "./declarations.d.ts";
import { CiruelaError } from "./error.ts";
import { entriesOf } from "./reads.ts";

const CODE_BY_ERRNO: Readonly<Record<string, ReadErrorCode>> = {
  ESTALE: "gone",
  EACCES: "may_not_read",
  ETIMEDOUT: "deadline",
};

export type OpenSnapshot = {
  readonly current: api.Snapshot;
  /** The bytes of the files that were read as text. */
  readonly originals: ReadonlyMap<ByteString, Uint8Array>;
  /** Returns the error of the first download that has failed, if any. */
  close(): CiruelaError | null;
};

export function openSnapshot(call: Call, path: VPath, base: BaseVersion): OpenSnapshot {
  const [{ settings }, { index, text }] = [call, base];
  const entryPoints = [...new Set([base.provenance.address, ...base.entryPoints])];
  const originals = new Map<ByteString, Uint8Array>();
  let opening: ReturnType<typeof openVersion> | undefined;
  let entries: readonly api.Entry[] | undefined;
  let failure: CiruelaError | null = null;
  let isClosed = false;

  function errorOf(file: ByteString, code: ReadErrorCode): CiruelaError {
    const where = `${path} ${quoted(textOfPath(file))}`;
    return new CiruelaError(
      code,
      formatReadError(where, errorResult(code, index.image), settings.access.diagnostics),
    );
  }

  async function download(entry: number): Promise<Buffer | ReadErrorCode> {
    // The base version's signer has been checked, and its index has the hash of every block.
    opening ??= openVersion(path, { ...settings, entryPoints, version: index.image }, NO_TRUST, {
      text,
      deadlineMs: settings.deadlineMs,
      onError: (error) => call.failWith(call.toError(error)),
    });
    const opened = await opening;
    if (!opened.ok) return opened.code;
    const [first, end] = [firstBlockOf(index, entry), firstBlockOf(index, entry + 1)];
    return Buffer.concat(await opened.value.read(first, end - first, end));
  }

  async function read(
    name: string,
    options: { readonly binary?: boolean } = {},
  ): Promise<api.Content | undefined> {
    checkOptions("current.read", options);
    if (isClosed) throw usageError("current.read works only until the function of patch has returned");
    const file = fileArgument(name);
    const entry = findFile(index, file);
    const obstacle = obstacleAt(index, file);
    if (obstacle !== null) throw errorOf(file, obstacle);
    if (entry < 0) return undefined;
    const bytes = await download(entry).catch(
      (error: unknown) => (error instanceof ErrnoError && CODE_BY_ERRNO[error.errno]) || "incomplete",
    );
    if (typeof bytes === "string") throw (failure ??= errorOf(file, bytes));
    if (options.binary !== true) originals.set(file, bytes);
    return decodeContent(bytes, file, options);
  }

  return {
    current: {
      image: index.image,
      get entries() {
        return (entries ??= entriesOf(index));
      },
      read: ((...args: Parameters<typeof read>) => {
        const reading = read(...args);
        reading.catch(() => {}); // A function that fails on one read never awaits the others that it has started.
        return reading;
      }) as api.Snapshot["read"],
    },
    originals,
    close() {
      isClosed = true;
      opening?.then(
        (opened) => opened.ok && opened.value.close(),
        () => {},
      );
      return failure;
    },
  };
}
