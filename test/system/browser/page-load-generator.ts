/**
 * Loads the pages of a Vite application continuously, like visitors with empty caches. It finds the assets in the
 * responses, as a browser does:
 *
 *   index.html -> icon, style sheet and entry chunk -> lazy chunk
 */
import { Agent, get } from "node:http";
import { buffer } from "node:stream/consumers";

const VISITORS = 4;
const HTML_REFERENCE = /\b(?:src|href)="(\/[^"]+)"/g;
const DYNAMIC_IMPORT = /\bimport\(["'`]\.\/([^"'`]+)["'`]\)/g;

export type FailedRequest = {
  readonly path: string;
  /** The HTTP status, or the message of a network error. */
  readonly status: number | string;
  readonly upstream: string;
  /** The value of `phase` when the request failed. */
  readonly phase: string;
};

export class PageLoadGenerator {
  /** Describes what the test is doing, for the record of a failed request. */
  phase = "";
  pages = 0;
  requests = 0;
  readonly failures: FailedRequest[] = [];
  readonly requestedPaths = new Set<string>();
  /** The web servers that have responded. */
  readonly upstreams = new Set<string>();
  readonly #origin: string;
  readonly #agent = new Agent({ keepAlive: true });
  readonly #visitors: readonly Promise<void>[];
  #isRunning = true;

  constructor(origin: string) {
    this.#origin = origin;
    this.#visitors = Array.from({ length: VISITORS }, () => this.#visit());
  }

  /** Completes the pages that are being loaded. */
  async stop(): Promise<void> {
    this.#isRunning = false;
    await Promise.all(this.#visitors);
    this.#agent.destroy();
  }

  async #visit(): Promise<void> {
    while (this.#isRunning) {
      const html = await this.#request("/");
      await Promise.all(Array.from(html.matchAll(HTML_REFERENCE), ([, path = ""]) => this.#loadAsset(path)));
      this.pages++;
    }
  }

  async #loadAsset(path: string): Promise<void> {
    const text = await this.#request(path);
    for (const [, name = ""] of text.matchAll(DYNAMIC_IMPORT)) await this.#request(`/assets/${name}`);
  }

  /** Returns the response's body, or records a failure and returns an empty string. */
  #request(path: string): Promise<string> {
    this.requests++;
    this.requestedPaths.add(path);
    return new Promise((done) => {
      let upstream = "";
      const fail = (status: number | string): void => {
        this.failures.push({ path, status, upstream, phase: this.phase });
        done("");
      };
      get(`${this.#origin}${path}`, { agent: this.#agent }, (response) => {
        upstream = String(response.headers["x-upstream"]);
        this.upstreams.add(upstream);
        buffer(response).then(
          (body) =>
            response.statusCode === 200 ? done(body.toString("latin1")) : fail(response.statusCode ?? 0),
          (error: unknown) => fail(String(error)),
        );
      }).on("error", ({ message }) => fail(message));
    });
  }
}
