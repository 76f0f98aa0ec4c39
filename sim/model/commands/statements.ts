/**
 * Checks what commands tell their user against what the servers do:
 *
 * - A server that is reported to serve a build serves it.
 * - A build that is reported as unable to go live never does, and one that "may still go live" does.
 * - A build has one ID, which `history` lists and `--to` accepts.
 *
 * The checks know a build by its page, and learn its ID from the first command that prints it, as a user does.
 */
import type { Files } from "./path-model.ts";
import type { Statement } from "./sequence-driver.ts";

const pageOf = (files: Files): string => files["index.html"] ?? "";

export class StatementChecker {
  #unchecked: Statement[] = [];
  readonly #pageById = new Map<string, string>();
  readonly #idByFiles = new Map<string, string>();
  /** The pages of the site whose command has printed an ID. A killed or paused one has not. */
  readonly #announced = new Set<string>();
  /** The pages that were reported as unable to go live, and that no command has deployed since. */
  readonly #abandoned = new Set<string>();

  record(statement: Statement | undefined): void {
    if (statement !== undefined) this.#unchecked.push(statement);
  }

  /**
   * Returns the first false statement since the last call, or null. The servers must have settled.
   *
   * @param mayBeReplaced true if the command's receipts may be older than another deployment, for example because it was paused
   */
  check(served: ReadonlyMap<string, Files | null>, mayBeReplaced: boolean): string | null {
    const pages = new Map([...served].map(([server, files]) => [server, files && pageOf(files)]));
    const statements = this.#unchecked.splice(0);
    const faults = [
      ...statements.flatMap((each) => this.#learnId(each)),
      ...statements
        .filter(({ invocation, succeeded }) => invocation.path === "site" && !(succeeded && mayBeReplaced))
        .flatMap((each) => [...this.#checkLive(each, pages), ...this.#checkFate(each, pages)]),
      ...[...pages].flatMap(([server, page]) =>
        page !== null && this.#abandoned.has(page)
          ? `${server} serves ${page}, which was reported as unable to go live`
          : [],
      ),
    ];
    return faults[0] ?? null;
  }

  #learnId({ invocation, id }: Statement): readonly string[] {
    if (!("files" in invocation)) return [];
    const { command, path, options, files } = invocation;
    const own = Object.entries(files).filter(
      ([name]) => !(options.includes("exclude") && name.endsWith(".map")),
    );
    const [page, key] = [pageOf(files), JSON.stringify(Object.fromEntries(own))];
    const [otherPage = page, otherId = id] = [this.#pageById.get(id), this.#idByFiles.get(key)];
    this.#pageById.set(id, page);
    if (command !== "patch") this.#idByFiles.set(key, id);
    if (path === "site") this.#announced.add(page);
    if (otherPage !== page) return [`${id} has named both ${otherPage} and ${page}`];
    return otherId === id ? [] : [`${page} was called ${otherId}, and is now called ${id}`];
  }

  #checkLive({ live, unlisted }: Statement, pages: ReadonlyMap<string, string | null>): readonly string[] {
    const faults = [...live].flatMap(([server, id]) => {
      const page = pages.get(server);
      if (page === undefined)
        return `${server} is reported to serve ${id ?? "nothing"}, but it is not running`;
      if (id !== null && page !== null && !this.#pageById.has(id)) {
        if (this.#announced.has(page))
          return `${server} is reported to serve ${id}, which no command has printed for ${page}`;
        this.#pageById.set(id, page);
      }
      const reported = id === null ? null : (this.#pageById.get(id) ?? id);
      return reported === page
        ? []
        : `${server} is reported to serve ${reported ?? "nothing"}, but serves ${page ?? "nothing"}`;
    });
    return [...faults, ...unlisted.map((id) => `the history does not list ${id}`)];
  }

  #checkFate(
    { id, mayGoLive, succeeded, live }: Statement,
    pages: ReadonlyMap<string, string | null>,
  ): readonly string[] {
    const page = this.#pageById.get(id);
    if (page === undefined) return [];
    const isServed = [...pages.values()].includes(page);
    const isReportedLive = [...live.values()].some((each) => this.#pageById.get(each ?? "") === page);
    if (succeeded || mayGoLive || isReportedLive) this.#abandoned.delete(page);
    else if (live.size > 0 || !isServed) this.#abandoned.add(page);
    return mayGoLive && !isServed ? [`${page} is reported as able to go live, but it cannot`] : [];
  }
}
