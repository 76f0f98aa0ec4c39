/**
 * Asks once for a sudo password that several hosts share.
 *
 * A host can read the password that it receives, and a cloned repository can list any host. A password therefore goes
 * only to the hosts that its prompt has named.
 */

export class SudoPasswords {
  readonly #prompt: (text: string) => string | null;
  /** The shared password by destination. It is empty if the user wants to be asked for each host. */
  readonly #shared = new Map<string, string>();
  readonly #visited = new Set<string>();

  /** @param prompt returns null if the user cannot be asked */
  constructor(prompt: (text: string) => string | null) {
    this.#prompt = prompt;
  }

  /**
   * Returns the argument for `RemoteShell.becomeRoot`.
   *
   * @param expected the validated destinations that setup is going to log in to
   */
  sourceFor(destination: string, expected: readonly string[]): (isRetry: boolean) => string | null {
    let others: readonly string[] = [];
    return (isRetry) => {
      const shared = this.#shared.get(destination);
      this.#visited.add(destination);
      if (!isRetry && shared !== undefined && shared !== "") return shared;
      if (!isRetry && shared === undefined)
        others = [...new Set(expected)].filter(
          (each) => !this.#visited.has(each) && !this.#shared.has(each) && !each.startsWith("root@"),
        );
      const question = `${isRetry ? "Wrong password. " : ""}Password for sudo on ${destination}`;
      if (others.length > 0) {
        const password = this.#prompt(
          `${question}, reused on ${others.join(", ")} (leave empty to be asked for each): `,
        );
        if (password === null) return null;
        for (const each of others) this.#shared.set(each, password);
        if (password !== "") return password;
        others = [];
      }
      return this.#prompt(`${question}: `);
    };
  }
}
