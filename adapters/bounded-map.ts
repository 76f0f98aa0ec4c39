import { dropOldest } from "../kernel/bounded.ts";

/** Keeps what was put in last, up to a bound: for answers that can be had again. */
export class BoundedMap<V> extends Map<string, V> {
  readonly #max: number;

  constructor(max: number) {
    super();
    this.#max = max;
  }

  override set(key: string, value: V): this {
    dropOldest(super.set(key, value), this.#max);
    return this;
  }
}
