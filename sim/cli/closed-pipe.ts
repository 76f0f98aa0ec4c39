/** Exits quietly when the reader of the simulator's output closes the pipe, as `head` does. */
import { EXIT } from "./command-spec.ts";
import { afterBuilds } from "./workers/bundle.ts";

/**
 * Installs the EPIPE handler. It exits with a non-zero status, because the run is unfinished.
 * @returns a function that removes the handler
 */
export function exitOnClosedPipe(): () => void {
  const streams = [process.stdout, process.stderr];
  const onError = (error: NodeJS.ErrnoException): void => {
    if (error.code !== "EPIPE") throw error;
    void afterBuilds(() => process.exit(EXIT.closedPipe));
  };
  for (const stream of streams) stream.on("error", onError);
  return () => {
    for (const stream of streams) stream.off("error", onError);
  };
}
