/**
 * Waits for a promise, but resolves to undefined as soon as the signal is aborted. A race against one long-lived promise would retain
 * every earlier result.
 */
export function unlessAborted<Value>(work: Promise<Value>, signal: AbortSignal): Promise<Value | undefined> {
  return new Promise((done, fail) => {
    const abort = (): void => done(undefined);
    if (signal.aborted) abort();
    signal.addEventListener("abort", abort);
    work.then(done, fail).finally(() => signal.removeEventListener("abort", abort));
  });
}
