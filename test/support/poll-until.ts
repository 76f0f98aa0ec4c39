/**
 * Polls until the condition holds, and throws after ten seconds. Tests use this instead of sleeping for a fixed time.
 */
export async function until(condition: () => boolean): Promise<void> {
  const deadline = performance.now() + 10_000;
  while (!condition()) {
    if (performance.now() > deadline) throw new Error("timed out");
    await new Promise((done) => setTimeout(done, 5));
  }
}
