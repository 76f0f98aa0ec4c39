/** Names the clients of a generated script, and remembers their uploads so that later lines can refer to them. */
import {
  type ClientLines,
  mergeOptions,
  type Random,
  type TreeFamily,
  type UploadLine,
} from "./generator-context.ts";

type Version = {
  readonly client: string;
  readonly path: string;
  readonly content: number;
  readonly size: string;
};

/** The content numbers of builds differ from those of other trees, because hooks recognise a tree by its number. */
const BUILDS_FROM = 200;

export class ClientHistory {
  /** The versions that clients upload from their own files. */
  readonly versions: Version[] = [];
  /** The content numbers for which the `after` hook must fail. */
  readonly broken: number[] = [];
  /** The content numbers of the builds of `deploy` and `command` lines. */
  readonly builds: number[] = [];
  #period: string | undefined;
  readonly #trees: TreeFamily;
  readonly #isAppendOnly: boolean;
  #content: number;
  #clients: number;

  /** `clients` is the highest number of any client that the script names already. */
  constructor(trees: TreeFamily, isAppendOnly: boolean, clients = 0) {
    this.#clients = clients;
    this.#trees = trees;
    this.#isAppendOnly = isAppendOnly;
    this.#content = trees.first;
  }

  linesFor({ pick }: Random, server: string, stepPath: string): ClientLines {
    const newClient = (): string => `c${++this.#clients}`;
    const versionsOf = (path = stepPath): readonly Version[] =>
      this.versions.filter((each) => each.path === path);
    const next: UploadLine = (
      options = "",
      { path = stepPath, to = server, content = this.#nextContent(), client = newClient() } = {},
    ) => {
      const size = mergeOptions(this.#trees.size, ...(options.match(/\b(files|bytes)=\d+/g) ?? []));
      const version = { client, path, content, size };
      this.versions.push(version);
      return this.#uploadLine(version, options, to);
    };
    return {
      next,
      broken: (options, target) => {
        const content = this.#nextContent();
        this.broken.push(content);
        return next(options, { ...target, content });
      },
      again: (options = "", target = {}) => {
        const version = versionsOf(target.path).at(-1) ?? versionsOf().at(-1);
        return version === undefined
          ? next(options, target)
          : next(`${version.size} ${options}`, { ...target, content: version.content });
      },
      back: (options = "", { to = server } = {}) => {
        const version = versionsOf().at(pick(-2, -2, -3)) ?? versionsOf()[0];
        return version === undefined
          ? next()
          : this.#uploadLine({ ...version, client: newClient() }, `back=${version.client} ${options}`, to);
      },
      read: (options = "", from = server) => `read ${newClient()} ${stepPath} ${options} from ${from}`,
      change: (options, to, content) =>
        `change ${newClient()} ${stepPath} #${content ?? this.#clients} ${options} to ${to}`,
      deploy: (options = "", { to = server, isBroken = false, isRepeated = false } = {}) => {
        const keepsBuild = isRepeated || options.includes("back=");
        const content = (this.builds.at(-1) ?? BUILDS_FROM + pick(0, 3, 6)) + Number(!keepsBuild);
        this.builds.push(content);
        if (isBroken) this.broken.push(content);
        this.#period ??= pick("2s", "5s", "20s", "3600s");
        return `deploy ${newClient()} ${stepPath} #${content} period=${this.#period} ${options} to ${to}`;
      },
      command: (
        action,
        options = "",
        { path = stepPath, to = server, isBroken = false, isRepeated = false } = {},
      ) => {
        const client = newClient();
        if (action === "sync") this.builds.push((this.builds.at(-1) ?? BUILDS_FROM) + Number(!isRepeated));
        const content = (action === "sync" ? this.builds.at(-1) : undefined) ?? this.#clients;
        if (isBroken) this.broken.push(content);
        return `command ${client} ${action} ${path} #${content} ${mergeOptions(options)} to ${to}`;
      },
      build: (age) => `#${(this.builds.at(-1) ?? BUILDS_FROM) - age}`,
      voters: (command, to = server) => `voters ${newClient()} ${command} to ${to}`,
      sign: (verb, options = "", { path = stepPath, to = server } = {}) =>
        `${verb} ${newClient()} ${path} ${options} to ${to}`,
      client: () => `c${this.#clients}`,
      uploader: () => versionsOf().at(-1)?.client ?? "c1",
    };
  }

  clientCount(): number {
    return Math.max(this.#clients, this.versions.length);
  }

  #nextContent(): number {
    const content = this.#content;
    this.#content = this.#trees.after?.(content) ?? content + 1;
    return content;
  }

  #uploadLine({ client, path, content, size }: Version, options: string, to: string): string {
    // The client accepts a condition or a rollback only with a replacement.
    const mode = this.#isAppendOnly && !/\b(old|back)=/.test(options) ? "mode=append" : "";
    return `upload ${client} ${path} #${content} ${mergeOptions(size, mode, options)} to ${to}`;
  }
}
