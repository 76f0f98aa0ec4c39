/** Chooses among alternatives as Happy Eyeballs does (RFC 8305): each starts when the previous one fails or is slow. */

const STAGGER_MS = 1_000;

/**
 * Returns the first success, or rejects with the first failure once all have failed.
 *
 * @param attempt must release what it holds when `lost` is aborted, even if it has already succeeded
 */
export function raceStaggered<Choice, Value>(
  choices: readonly Choice[],
  attempt: (choice: Choice, lost: AbortSignal) => Promise<Value>,
): Promise<Value> {
  return new Promise((won, failed) => {
    const started: AbortController[] = [];
    const errors: Error[] = [];
    let timer: NodeJS.Timeout | undefined;
    function startNext(): void {
      clearTimeout(timer);
      const choice = choices[started.length];
      if (choice === undefined) return;
      const own = new AbortController();
      if (started.push(own) < choices.length) timer = setTimeout(startNext, STAGGER_MS);
      attempt(choice, own.signal).then(
        (value) => {
          if (own.signal.aborted) return;
          clearTimeout(timer);
          for (const other of started) if (other !== own) other.abort();
          won(value);
        },
        (error: Error) => {
          if (errors.push(error) === choices.length) failed(errors[0]);
          else if (!own.signal.aborted) startNext();
        },
      );
    }
    startNext();
  });
}
